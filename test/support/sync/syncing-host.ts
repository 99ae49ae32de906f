import assert from "node:assert/strict";
import type { TestContext } from "node:test";
import { Scheduler, SimDisk } from "../../../sim/index.ts";
import type { DiskRoom } from "../../../src/app/host/sync/disk-room.ts";
import { CatchUp, type Contact, type SyncPorts } from "../../../src/app/host/sync/index.ts";
import { SnapshotGate } from "../../../src/app/host/sync/snapshot-gate.ts";
import {
  commitsEndpoint,
  snapshotOfferEndpoint,
  snapshotPieceEndpoint,
} from "../../../src/app/shared/api/index.ts";
import { ServerError } from "../../../src/app/shared/http/index.ts";
import { ok } from "../../../src/core/base/index.ts";
import { noProgress } from "../../../src/core/broadcast/index.ts";
import type { SnapshotRef } from "../../../src/core/committee/index.ts";
import { encodeSnapshotList, snapshotRef } from "../../../src/core/mirror/index.ts";
import { emptyStore, secondEpoch, silentLog } from "./second-epoch.ts";

export type Serve = (
  endpoint: unknown,
  params: SnapshotRef & { after?: number },
) => Promise<unknown>;

/**
 * A host with two configured sources, in virtual time. It lacks either the snapshot of epoch 1, or the batches before
 * it. Its role only records what it is told about the sources.
 */
export async function syncingHost(t: TestContext, lacks: "snapshot" | "history", seed = 1) {
  const { genesis, newest, verifier, source, offer, batchesAfter } = await secondEpoch();
  const disk = new SimDisk(async () => undefined);
  const store = await emptyStore(lacks === "history" ? 0 : undefined, disk);
  const honest: Serve = async (endpoint, params) => {
    if (endpoint === snapshotOfferEndpoint) return offer;
    if (endpoint === snapshotPieceEndpoint) return source.snapshots.read(params);
    return endpoint === commitsEndpoint && params.after !== undefined
      ? batchesAfter(params.after)
      : [];
  };
  const servers = { a: honest, b: honest };
  const scheduler = new Scheduler();
  const after = scheduler.after.bind(scheduler);
  const call = async (server: "a" | "b", ...request: Parameters<Serve>) => {
    await scheduler.sleep(10);
    return servers[server](...request);
  };
  const clock = { nowMs: () => 0, elapsedMs: () => scheduler.nowMs, after };
  const [fatal, error, advanceEpoch] = [t.mock.fn(), t.mock.fn(), t.mock.fn()];
  const ports = { clock, call } as SyncPorts;
  const room = t.mock.fn<DiskRoom>(() => Number.POSITIVE_INFINITY);
  const log = { ...silentLog, error };
  const catchUp = new CatchUp({ ports, verifier, log, seed, room, fatal });
  t.after(() => catchUp.stop());
  const blamed = new Set<string>();
  const commits = { progress: noProgress, executed: 0, take: () => ok({ kind: "empty" }) };
  const onContact = (url: string, { kind }: Contact) => kind === "invalid" && blamed.add(url);
  const sources = { configured: ["a", "b"], lastKnown: [], isTrusted: () => true };
  catchUp.enter({
    network: lacks === "history" ? newest : genesis,
    newest,
    store,
    hops: { newest, take: () => ok(false) },
    role: { commits, onContact },
    sources,
    replayMax: 0,
    wantsHistory: () => true,
    advanceEpoch: () => advanceEpoch(catchUp.leave()),
  } as never);
  const run = async (ms: number): Promise<void> => {
    await scheduler.run(scheduler.nowMs + ms, () => true);
    assert.deepEqual(fatal.mock.calls, []);
  };
  return { disk, store, servers, honest, blamed, error, advanceEpoch, room, scheduler, run };
}

/** A snapshot of eight pieces, of which `sharedCount` are in those of other epochs too. Its offer is not encoded, so the gate must be told to believe it. */
export function snapshotOf(epoch: number, pieceBytes = 200_000, sharedCount = 0) {
  const contents = Array.from({ length: 8 }, (_, i) =>
    Buffer.alloc(pieceBytes, `${i < sharedCount ? "all" : epoch} ${i}`),
  );
  const pieces = contents.map((bytes) => snapshotRef(bytes));
  const list = encodeSnapshotList({ epoch, protocol: 1, pieces });
  const files = new Map([list, ...contents].map((bytes) => [snapshotRef(bytes).digest, bytes]));
  return { files, pieces, offer: { ...snapshotRef(list), epoch, commit: 1000 * epoch } };
}

export type Snapshot = ReturnType<typeof snapshotOf>;

export function believeOffers(t: TestContext): void {
  t.mock.method(SnapshotGate.prototype, "takeOffer", (snapshot: never) =>
    ok({ kind: "offer", snapshot }),
  );
}

/** Serves a snapshot, and refuses the pieces at these places. */
export function serving(
  { offer, files, pieces }: Snapshot,
  withheld: readonly number[] = [],
): Serve {
  return async (endpoint, { digest }) => {
    if (endpoint !== snapshotPieceEndpoint) return endpoint === snapshotOfferEndpoint ? offer : [];
    const content = files.get(digest);
    if (content !== undefined && withheld.every((i) => pieces[i]?.digest !== digest))
      return content;
    throw new ServerError("a", 404, "NOT_FOUND", "no such piece");
  };
}
