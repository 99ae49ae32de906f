import * as v from "valibot";
import type { EpochTrust } from "../../app/client/trees/index.ts";
import { askBytes, askFields, askJson, type Fields } from "../../app/shared/http/index.ts";
import { CodedError, type Digest, limits } from "../../core/base/index.ts";
import { read } from "../../core/codec/index.ts";
import { lineageOf, type Network } from "../../core/committee/index.ts";
import {
  dag,
  dagConfigOf,
  type OutlinedCommit,
  outlineShape,
  refKey,
  verifySignedHeader,
} from "../../core/dag/index.ts";
import { chainBetween, type Deed, vectorClocks } from "../../core/time/index.ts";
import { believed } from "../lib/believed.ts";

const time = v.pipe(v.number(), v.safeInteger(), v.minValue(0), v.maxValue(8.64e15));
const place = v.pipe(v.number(), v.safeInteger(), v.minValue(0));
const way = v.object({
  steps: v.array(v.object({ what: v.picklist(["accepted", "held"]), by: v.string(), atMs: time })),
  doneMs: time,
  endedBy: v.optional(v.string()),
  in: v.object({ commit: place, payload: place }),
});

/** How an update that is done came through the order, as most writers tell it. */
export type Way = v.InferOutput<typeof way>;

/** Asks the writers how an update came through the order. Throws NO_QUORUM. */
export function wayOf(id: Digest, network: Network): Promise<Way> {
  return believed(network, async (server, signal) =>
    v.parse(way, await askJson(`${server}/.smalti/v1/updates/${id}/way`, { signal })),
  );
}

/** What became of an update or a change, as most writers tell it; `undefined` if they do not know that it is done. */
export function outcomeOf(id: string, network: Network): Promise<string | undefined> {
  return believed(network, async (server, signal) => {
    const url = `${server}/.smalti/v1/updates/${id}`;
    const { state, outcome, receipt } = await askFields(url, { signal });
    if (state === "finished") return String(outcome);
    if (state !== "settled") throw new CodedError("NOT_FOUND", `${server} does not know it`);
    const { outcome: said, height } = (receipt ?? {}) as Fields;
    return height === 0 ? String(said) : `${String(said)} at height ${String(height)}`;
  }).catch(() => undefined);
}

export async function isDone(id: string, network: Network): Promise<boolean> {
  return (await outcomeOf(id, network)) !== undefined;
}

/** How two updates relate: one may have caused the other, no writer of one had seen the other, or one block has both. */
type Relation = "before" | "after" | "concurrent" | "together";

/** How two updates relate, and the blocks through which the later writer knew of the earlier update. */
export interface Related {
  readonly relation: Relation;
  readonly chain: readonly string[];
}

/** So many batches apart, every writer had seen the first one before it made the other. */
const apartMax = 10 * limits.gcRounds;

/**
 * Compares two updates by cause and effect. A block names those that its writer had seen, with signatures, so the answer
 * needs no clock. Algorithms with a primary build each batch on the one before. Throws NO_QUORUM.
 */
export async function relationOf(a: Way, b: Way, trust: EpochTrust): Promise<Related> {
  const only = (relation: Relation): Related => ({ relation, chain: [] });
  if (placeOf(a) === placeOf(b)) return only("together");
  const [first, last] = [a.in.commit, b.in.commit].sort((x, y) => x - y) as [number, number];
  const network = networkAt(first, trust.network);
  const isOfDag = network.consensus.configured.algorithm.name === dag.name;
  if (!isOfDag || last - first > apartMax || networkAt(last, trust.network) !== network) {
    if (a.in.commit === b.in.commit) return only("concurrent");
    return only(a.in.commit < b.in.commit ? "before" : "after");
  }
  return believed(trust.network, async (server) => {
    const outline = await outlineOf(server, [first, last]);
    const { deeds, places } = deedsIn(outline, { network, verifier: trust.verifier });
    const clocks = vectorClocks(deeds.values());
    const [one = "", other = ""] = [places.get(placeOf(a)), places.get(placeOf(b))];
    if (!clocks.has(one) || !clocks.has(other))
      throw new CodedError("NOT_FOUND", `${server} does not have the blocks of that time`);
    const names = (first: string, then: string): readonly string[] =>
      chainBetween(deeds, clocks, [first, then]).map(
        ({ author, round }) => `${network.writers[author]?.name} (round ${round})`,
      );
    const [forth, back] = [names(one, other), names(other, one)];
    if (forth.length > 0) return { relation: "before", chain: forth };
    return back.length > 0 ? { relation: "after", chain: back } : only("concurrent");
  });
}

const placeOf = ({ in: { commit, payload } }: Pick<Way, "in">): string => `${commit}/${payload}`;

function networkAt(commit: number, newest: Network): Network {
  const start = ({ parent }: Network): number => parent?.at.commit.index ?? 0;
  return lineageOf(newest).findLast((one) => start(one) < commit) ?? newest;
}

/** Fetches the signed headers of all blocks in a range of batches. */
async function outlineOf(
  server: string,
  [first, last]: readonly [number, number],
): Promise<readonly OutlinedCommit[]> {
  const found: OutlinedCommit[] = [];
  for (let after = first - 1; after < last; ) {
    const url = `${server}/.smalti/v1/commits?after=${after}&tell=headers`;
    const said = read(await askBytes(url, limits.frameBytesMax), outlineShape, "commits");
    const commits = said.ok ? said.value.filter(({ commit }) => commit !== undefined) : [];
    const next = commits.at(-1)?.commit?.index ?? after;
    found.push(...commits);
    if (next <= after) break;
    after = next;
  }
  return found;
}

/** Returns all blocks, parents first, and those with payload by batch and by their place among its payloads. */
function deedsIn(
  outline: readonly OutlinedCommit[],
  { network, verifier }: Pick<EpochTrust, "network" | "verifier">,
): {
  readonly deeds: ReadonlyMap<string, Deed>;
  readonly places: ReadonlyMap<string, string>;
} {
  const config = dagConfigOf(network);
  const deeds: Deed[] = [];
  const places = new Map<string, string>();
  for (const { commit, headers } of outline) {
    let payload = 0;
    for (const signed of headers) {
      const verified = verifySignedHeader(signed, config, verifier);
      if (!verified.ok) continue;
      const { ref, header } = verified.value;
      const key = refKey(ref);
      const parents = header.parents.map(refKey);
      deeds.push({ key, author: ref.author, round: ref.round, parents });
      if (header.payload.segments > 0) places.set(`${commit?.index}/${payload++}`, key);
    }
  }
  deeds.sort((a, b) => a.round - b.round);
  return { deeds: new Map(deeds.map((deed) => [deed.key, deed])), places };
}
