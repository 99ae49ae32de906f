import { type Certified, configOf, readOutline, recount } from "../../core/pbft/index.ts";
import { votingConfigOf } from "../../core/pipelined-pbft/index.ts";
import type { Trust } from "../../core/proof/index.ts";
import { askJson, getBytes, ResponseError } from "./request.ts";

/** The number of batches that are recounted. */
const batchesMax = 32;

/** The newest batches of PBFT, and how many of them break its rules. */
export interface Batches {
  readonly batches: readonly Certified[];
  readonly different: number;
}

/** Loads the newest batches from a host, and verifies their votes. `undefined` if the network runs no PBFT. */
export async function loadBatches(
  url: string,
  { network, verifier }: Trust,
): Promise<Batches | undefined> {
  if (network.configuration.consensus.algorithm !== "pbft") return undefined;
  const context = { config: configOf(votingConfigOf(network)), verifier };
  const { commit } = await askJson(`${url}/.smalti/status.json`);
  const after = Math.max(context.config.batchesBefore, Number(commit) - batchesMax);
  const outline = readOutline(
    await getBytes(`${url}/.smalti/v1/commits?after=${after}&tell=headers`),
  );
  if (!outline.ok || outline.value.length === 0) return undefined;
  const batches = outline.value.slice(0, batchesMax);
  let different = 0;
  for (const [i, batch] of batches.entries()) {
    // The page stays responsive, however many writers have signed.
    await new Promise((done) => setTimeout(done));
    const result = recount(batch, batches[i - 1]?.header, context);
    if (result === "unproven") throw new ResponseError("commits", 422);
    if (result === "different") different++;
  }
  return { batches, different };
}
