import { CodedError, ok } from "../../../../core/base/index.ts";
import { epochOf } from "../../../../core/committee/index.ts";
import { type Trust, verifyHop } from "../../../../core/proof/index.ts";
import type { Ref } from "../../../shared/static-layout/index.ts";
import { fetchHops, type ServerPool } from "../../verify/index.ts";
import type { PackStore } from "./pack-store.ts";

/** Extends the list `old` of hops (epoch-change proofs), so that it leads from epoch 0 to the epoch of `trust`. */
export async function packHops(
  {
    pool,
    store,
    old,
  }: { readonly pool: ServerPool; readonly store: PackStore; readonly old: Ref | null },
  { network, verifier, hops = [] }: Trust,
): Promise<Ref | null> {
  const kept: (Ref | null)[] = [];
  for (const page of old === null ? [] : (await store.read(old)).children)
    if (page !== null) kept.push(...(await store.read(page)).children);
  const stored = kept.length;
  while (kept.length > 0 && !(await endsInLineage(kept, store, { network, verifier }))) kept.pop();
  const count = network.epoch - kept.length;
  const from = epochOf(network, kept.length);
  if (count <= 0 || from === undefined)
    return kept.length === stored ? old : store.appendList([], kept);
  if (count <= hops.length) return store.appendList(hops.slice(-count), kept);
  // The client began with a genesis file that includes later epochs.
  const wires = await pool.first("the epoch-change proofs", async (server, signal) => {
    const fetched = await fetchHops(server, { network: from, verifier }, { signal });
    if (fetched.length < count)
      throw new CodedError("NOT_FOUND", `it does not prove epoch ${network.epoch}`);
    return ok(fetched.slice(0, count).map(({ wire }) => wire));
  });
  return store.appendList(wires, kept);
}

/** A refounding can abandon epochs, and use their numbers again. */
async function endsInLineage(
  hops: readonly (Ref | null)[],
  store: PackStore,
  { network, verifier }: Trust,
): Promise<boolean> {
  const last = hops.at(-1);
  const from = epochOf(network, hops.length - 1);
  const to = epochOf(network, hops.length);
  if (!last || from === undefined || to === undefined) return false;
  const next = verifyHop({ network: from, verifier }, (await store.read(last)).data);
  return (
    next.ok &&
    next.value.configurationDigest === to.configurationDigest &&
    next.value.startMs === to.startMs
  );
}
