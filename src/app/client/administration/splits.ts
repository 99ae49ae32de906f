import { CodedError, fromBase64, type Result } from "../../../core/base/index.ts";
import { lineageOf, type Network } from "../../../core/committee/index.ts";
import type { Trust } from "../../../core/proof/index.ts";
import { readGroup, type SplitGroup } from "../../../core/split/index.ts";
import type { SplitsResponse } from "../../shared/api/index.ts";
import { call, splitsEndpoint } from "../../shared/api/index.ts";
import { requestAny } from "../verify/index.ts";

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

/** Returns the height with which this group began, from its founding document. */
export async function foundingHeight(trust: Trust, writers: readonly string[]): Promise<number> {
  const found = await requestAny(writers, async (writer, signal) => {
    const { groups } = await call(writer, splitsEndpoint, {}, { signal });
    for (const split of groups.map((row) => provenSplit(row, trust)))
      if (split.ok && split.value.group.group === trust.network.group)
        return split.value.group.plan.parent.height;
    throw new CodedError("NOT_FOUND", "it does not show the document");
  }).catch(() => undefined);
  if (found !== undefined) return found.response;
  throw new CodedError(
    "NO_SERVER",
    "no writer shows the founding document of this group; name a founder with --from",
  );
}
