import { limits } from "../../../core/base/index.ts";
import { encode } from "../../../core/codec/index.ts";
import { epochOf, type Network } from "../../../core/committee/index.ts";
import type { StateStore } from "../../../io/ports/index.ts";
import { call, pushHopsEndpoint } from "../../shared/api/index.ts";
import { every, type Service } from "../../shared/async/index.ts";
import type { WriterRole } from "../loop/index.ts";
import { readHops } from "../store/index.ts";

const pushEveryMs = 10_000;

interface PusherDeps {
  readonly network: Network;
  readonly self: number;
  readonly writer: Pick<WriterRole, "vitals">;
  readonly store: { readonly state: StateStore };
}

/**
 * Sends each member without a link the hops (epoch-change proofs) that it lacks. It may know no running writer, and
 * gossip is optional. Hops verify themselves, so the receiver needs no quota that strangers could fill.
 */
export function hopPusher(deps: PusherDeps): Service {
  const { network, self, writer } = deps;
  return {
    start(signal: AbortSignal): void {
      for (const { index, http } of network.epoch > 0 ? network.writers : [])
        void every(pushEveryMs, signal, async () => {
          if (index !== self && !writer.vitals.peers.includes(index))
            // It may be offline, or run a release without this route.
            await push(http, deps, signal).catch(() => undefined);
        });
    },
  };
}

async function push(
  server: string,
  { network, store }: PusherDeps,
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
