import type { SplitsResponse } from "../../app/shared/api/index.ts";
import { fromBase64, type Result } from "../../core/base/index.ts";
import { lineageOf, type Network } from "../../core/committee/index.ts";
import type { Trust } from "../../core/proof/index.ts";
import { readGroup, type SplitGroup } from "../../core/split/index.ts";

/** A group with the network from which it split. */
export interface Split {
  readonly group: SplitGroup;
  readonly parent: Network;
}

/** Verifies the founding document of a group that split from this network or from one of its ancestors. */
export function provenSplit(
  { wire }: SplitsResponse["groups"][0],
  { network, verifier }: Trust,
): Result<Split> {
  const bytes = fromBase64(wire) ?? new Uint8Array(0);
  let last: Result<Split> = { ok: false, error: { code: "WRONG_GROUP", detail: "unknown" } };
  for (const parent of lineageOf(network)) {
    const group = readGroup(bytes, { network: parent, verifier });
    if (group.ok) return { ok: true, value: { group: group.value, parent } };
    last = group;
  }
  return last;
}
