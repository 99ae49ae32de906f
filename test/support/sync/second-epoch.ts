import assert from "node:assert/strict";
import { EpochWorld, SimBlobStore, SimDisk, SimStateStore } from "../../../sim/index.ts";
import {
  Archive,
  type HostStore,
  openHostStore,
  readHops,
  readOfferedSnapshot,
} from "../../../src/app/host/store/index.ts";
import { logKeys } from "../../../src/app/host/store/keys.ts";
import { snapshotOffer } from "../../../src/app/host/sync/index.ts";
import type { Log } from "../../../src/app/host/telemetry/index.ts";
import { bigEndian, defined, type Result } from "../../../src/core/base/index.ts";
import { encode } from "../../../src/core/codec/index.ts";
import type { Network } from "../../../src/core/committee/index.ts";
import type { Verifier } from "../../../src/core/crypto/index.ts";
import { createGuard } from "../../../src/io/files/index.ts";

const ignore = (): void => undefined;
export const silentLog: Log = { debug: ignore, info: ignore, warn: ignore, error: ignore };

/** What an honest writer serves, some time after the first epoch has ended. */
export interface SecondEpoch {
  readonly world: EpochWorld;
  readonly verifier: Verifier;
  readonly genesis: Network;
  readonly newest: Network;
  readonly source: HostStore;
  /** The last batch of the first epoch. */
  readonly end: number;
  readonly hop: Uint8Array;
  readonly offer: Uint8Array;
  /** The response with the batches after `after`. */
  batchesAfter(after: number, bytesMax?: number): Promise<Uint8Array>;
}

let built: Promise<SecondEpoch> | undefined;

/** Simulates the network once. Tests must only read from it. */
export function secondEpoch(): Promise<SecondEpoch> {
  built ??= build();
  return built;
}

async function build(): Promise<SecondEpoch> {
  const world = new EpochWorld(92, { others: 0 });
  const { genesis, verifier } = world;
  await world.boot();
  for (let i = 0; i < 4; i++) {
    world.send();
    await world.run(200);
  }
  world.change({ kind: "end-epoch" });
  for (let i = 0; i < 100; i++) {
    await world.run(200);
    const { store: source, network: newest, head } = world.newest;
    if (source === undefined || readOfferedSnapshot(source.state) === undefined) continue;
    const { state, batches } = source;
    const archive = new Archive(state, newest);
    const offer = await snapshotOffer({ store: source, archive }, { group: newest.group, head });
    if (offer === undefined) continue;
    const [hop = assert.fail("the hop is stored")] = readHops(state, genesis, 0);
    const end = defined(newest.parent, "the first epoch").at.commit.index;
    const batchesAfter = async (after: number, bytesMax?: number): Promise<Uint8Array> =>
      encode([genesis.consensus.rangeValue(await batches.range(after, bytesMax)), null]);
    return { world, verifier, genesis, newest, source, end, hop, offer, batchesAfter };
  }
  return assert.fail("no snapshot is offered");
}

/** An empty store. With `pastUntil`, it lacks the batches after that one, as after a start from a snapshot. */
export async function emptyStore(
  pastUntil?: number,
  files: SimDisk = new SimDisk(async () => undefined),
): Promise<HostStore> {
  const state = new SimStateStore((work) => queueMicrotask(work));
  await files.mkdir("/data");
  await createGuard("/data/guard", files);
  const { store } = await openHostStore("/data", {
    files,
    openState: async () => state,
    openBlobs: async () => new SimBlobStore(),
    setAside: async () => state.clear(),
  });
  if (pastUntil !== undefined) state.write([[logKeys.past, bigEndian(pastUntil, 6)]]);
  return store;
}

/** Returns copies of some bytes, each with one bit flipped, at `count` evenly spread offsets. */
export function alterationsOf(bytes: Uint8Array, count: number): readonly Uint8Array[] {
  return Array.from({ length: count }, (_, i) => {
    const offset = Math.floor((i * bytes.length) / count);
    return Uint8Array.from(bytes, (byte, at) => (at === offset ? byte ^ 1 : byte));
  });
}

/** The kind of an outcome, or `fault`. */
export function kindOf(result: Result<{ readonly kind: string }>): string {
  return result.ok ? result.value.kind : "fault";
}
