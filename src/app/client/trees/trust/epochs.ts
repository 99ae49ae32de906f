import { limits } from "../../../../core/base/index.ts";
import { bytes, list, read } from "../../../../core/codec/index.ts";
import type { Network } from "../../../../core/committee/index.ts";
import { type Trust, verifyHop } from "../../../../core/proof/index.ts";
import { call, hopsEndpoint } from "../../../shared/api/index.ts";
import type { RequestOptions } from "../../../shared/http/index.ts";

/** A verified hop (epoch-change proof) between two epochs. */
export interface VerifiedHop {
  readonly from: Network;
  readonly to: Network;
  readonly wire: Uint8Array;
}

const hopsShape = list(bytes(limits.hopBytesMax), limits.hopsAtOnce);

/**
 * Fetches the hops that lead out of an epoch, and returns those that verify. The loop ends with the first response that
 * does not advance: a dishonest server cannot present a hop that no quorum signed.
 */
export async function fetchHops(
  server: string,
  trust: Trust,
  options: Pick<RequestOptions, "timeoutMs" | "signal" | "ssrfGuard"> = {},
): Promise<readonly VerifiedHop[]> {
  const hops: VerifiedHop[] = [];
  let { network } = trust;
  for (;;) {
    const params = { group: network.group, from: network.epoch };
    const response = await call(server, hopsEndpoint, params, { timeoutMs: 5000, ...options });
    const wires = read(response, hopsShape, "hops");
    const countBefore = hops.length;
    for (const wire of wires.ok ? wires.value : []) {
      const to = verifyHop({ ...trust, network }, wire);
      if (!to.ok) return hops;
      hops.push({ from: network, to: to.value, wire });
      network = to.value;
    }
    if (hops.length === countBefore) return hops;
  }
}
