import { limits } from "../../../../core/base/index.ts";
import { bytes, list, read } from "../../../../core/codec/index.ts";
import type { Network } from "../../../../core/committee/index.ts";
import { type Trust, verifyHop } from "../../../../core/proof/index.ts";
import { call, headEndpoint, hopsEndpoint } from "../../../shared/api/index.ts";
import { isTooSlow, linkedAbort, type RequestOptions } from "../../../shared/http/index.ts";
import { layoutOf, readList } from "../../../shared/static-layout/index.ts";
import { getMetadata, isPlainRefusal, openPacks } from "../static/plain-http.ts";

/** A verified hop (epoch-change proof) between two epochs. */
export interface VerifiedHop {
  readonly from: Network;
  readonly to: Network;
  readonly wire: Uint8Array;
}

/** How to fetch hops. */
interface HopOptions extends Pick<RequestOptions, "timeoutMs" | "signal" | "ssrfGuard"> {
  /** Time after which the hops so far are returned. A caller that waits for all servers needs it: one can trickle real hops. */
  readonly totalMs?: number;
}

type PageOptions = RequestOptions & { readonly limit?: number };

/** Hops per response once a full one was too slow. */
const slowLinkLimit = 4;
const hopsShape = list(bytes(limits.hopBytesMax), limits.hopsAtOnce);

/**
 * Fetches the hops that lead out of an epoch, and returns those that verify. The loop ends with the first response that
 * does not advance: a dishonest server cannot present a hop that no quorum signed.
 */
export async function fetchHops(
  server: string,
  trust: Trust,
  { totalMs, ...options }: HopOptions = {},
): Promise<readonly VerifiedHop[]> {
  const hops: VerifiedHop[] = [];
  const { signal, abort, end } = linkedAbort(options.signal);
  const timer = totalMs === undefined ? undefined : setTimeout(abort, totalMs);
  try {
    for await (const hop of verifiedHops(server, trust, { timeoutMs: 5000, ...options, signal }))
      hops.push(hop);
  } catch (error) {
    if (!signal.aborted || options.signal?.aborted === true) throw error;
  } finally {
    clearTimeout(timer);
    end();
  }
  return hops;
}

async function* verifiedHops(
  server: string,
  trust: Trust,
  options: PageOptions,
): AsyncGenerator<VerifiedHop> {
  let { network } = trust;
  try {
    for (let before: Network | undefined; network !== before;) {
      before = network;
      for await (const wire of offeredHops(server, network, options)) {
        const to = verifyHop({ ...trust, network }, wire);
        if (!to.ok) return;
        yield { from: network, to: to.value, wire };
        network = to.value;
      }
    }
  } catch (error) {
    if (options.limit !== undefined || !isTooSlow(error)) throw error;
    yield* verifiedHops(server, { ...trust, network }, { ...options, limit: slowLinkLimit });
  }
}

/** Yields the unverified hops out of an epoch, from a host or from the packs of a static mirror. */
async function* offeredHops(
  server: string,
  { group, epoch }: Network,
  { limit, ...options }: PageOptions,
): AsyncGenerator<Uint8Array> {
  try {
    const wires = read(
      await call(server, hopsEndpoint, { group, from: epoch, limit }, options),
      hopsShape,
      "hops",
    );
    if (wires.ok) yield* wires.value;
  } catch (error) {
    if (!isPlainRefusal(error)) throw error;
    const { reply, directory } = await getMetadata(
      server,
      { endpoint: headEndpoint, params: {} },
      options,
    );
    const layout = layoutOf(reply);
    if (layout === undefined) throw error;
    yield* readList(openPacks(directory, () => options).read, layout.hops, epoch);
  }
}
