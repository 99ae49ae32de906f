import { limits } from "../../../core/base/index.ts";
import { encode } from "../../../core/codec/index.ts";
import { epochOf, type Network } from "../../../core/committee/index.ts";
import type { StateStore } from "../../../io/ports/index.ts";
import { pushHopsEndpoint } from "../../shared/api/index.ts";
import type { Service } from "../../shared/async/index.ts";
import type { WriterRole } from "../loop/index.ts";
import { readHops } from "../store/index.ts";
import type { SyncPorts } from "../sync/index.ts";

const pushEveryMs = 10_000;

interface PusherDeps {
  readonly network: Network;
  readonly self: number;
  readonly writer: Pick<WriterRole, "vitals">;
  readonly store: { readonly state: StateStore };
  readonly ports: SyncPorts;
}

/**
 * Sends each member without a link the hops (epoch-change proofs) that it lacks. It may know no running writer, and
 * gossip is optional. Hops verify themselves, so the receiver needs no quota that strangers could fill.
 */
export function hopPusher(deps: PusherDeps): Service {
  const { network, self, writer, ports } = deps;
  /** Bound: one timer per writer. */
  const timers = new Map<number, () => void>();
  const schedule = (peer: Network["writers"][number], signal: AbortSignal): void => {
    const run = async (): Promise<void> => {
      // It may be offline, or run a release without this route.
      if (!writer.vitals.peers.includes(peer.index))
        await push(peer.http, deps, signal).catch(() => undefined);
      schedule(peer, signal);
    };
    if (!signal.aborted)
      timers.set(
        peer.index,
        ports.clock.after(pushEveryMs, () => void run()),
      );
  };
  return {
    start(signal: AbortSignal): void {
      for (const peer of network.epoch > 0 ? network.writers : [])
        if (peer.index !== self) schedule(peer, signal);
    },
    stop(): void {
      for (const cancel of timers.values()) cancel();
    },
  };
}

async function push(
  server: string,
  { network, store, ports: { call } }: PusherDeps,
  signal: AbortSignal,
): Promise<void> {
  const hops: Uint8Array[] = [];
  const send = async (): Promise<unknown> =>
    (await call(server, pushHopsEndpoint, {}, { body: Buffer.from(encode(hops)), signal }))[
      "epoch"
    ];
  const epoch = await send();
  if (typeof epoch !== "number" || epochOf(network, epoch) === undefined) return;
  let bytes = 0;
  for (const wire of readHops(store.state, network, epoch)) {
    bytes += wire.length;
    if (bytes > limits.hopBytesMax || hops.push(wire) === limits.hopsAtOnce) break;
  }
  if (hops.length > 0) await send();
}
