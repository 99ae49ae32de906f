import { type Trust, verifyCertified } from "../../core/proof/index.ts";
import { askJson, getText, rowsIn, textIn } from "./request.ts";

/** The number of states that are listed. */
const statesMax = 5;

/** A state, and who signed the log when it was the newest. */
export interface SignedState {
  readonly height: number;
  readonly tree: string;
  readonly signers: readonly string[];
}

/** Loads the newest states from a host, and verifies who signed them. */
export async function signedStates(url: string, trust: Trust): Promise<readonly SignedState[]> {
  const rows = rowsIn(await askJson(`${url}/.smalti/v1/heights?limit=${statesMax}`), "heights");
  const states = await Promise.all(
    rows.map(async (row): Promise<readonly SignedState[]> => {
      const height = Number(row["height"]);
      const { leafIndex } = await askJson(`${url}/.smalti/head?height=${height}`);
      const note = await getText(`${url}/.smalti/checkpoint/${Number(leafIndex) + 1}`);
      const certified = verifyCertified(trust, note);
      if (!certified.ok) return [];
      const signers = certified.value.signers.map((name) => name.split("/").at(-1) ?? name);
      return [{ height, tree: textIn(row, "tree") ?? "", signers }];
    }),
  );
  return states.flat();
}
