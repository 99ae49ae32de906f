import type { FastifyInstance } from "fastify";
import type { Result } from "../../../../core/base/index.ts";
import { type Delegation, delegate, respondWithTime } from "../../../../core/time/index.ts";
import { type LoadedKey, newKey } from "../../../../io/files/index.ts";
import { timeEndpoint } from "../../../shared/api/index.ts";
import { bodyOf, sendResult } from "../../gateway/index.ts";

/** Validity of one delegated key, and how far the clock may be set back meanwhile; seconds. */
const [delegationS, setBackS] = [86_400, 3600];

/**
 * A Roughtime server (RFC 10049): responds with the time, and a signature that clients and third parties can verify.
 */
export class RoughtimeService {
  readonly #nodeKey: LoadedKey;
  #delegation: Delegation | undefined;

  constructor({ nodeKey }: { readonly nodeKey: LoadedKey }) {
    this.#nodeKey = nodeKey;
  }

  /** Returns the response to a request. Error code: MALFORMED. */
  respond(request: Uint8Array, nowMs = Date.now()): Result<Uint8Array> {
    const nowS = Math.floor(nowMs / 1000);
    const { endS = 0 } = this.#delegation ?? {};
    const isValid = nowS <= endS && nowS >= endS - delegationS - setBackS;
    if (this.#delegation === undefined || !isValid) {
      const period = { sinceS: nowS - setBackS, endS: nowS + delegationS };
      this.#delegation = delegate(this.#nodeKey.signer, newKey().signer, period);
    }
    return respondWithTime(request, this.#delegation, nowMs);
  }
}

/** Serves Roughtime over HTTP. */
export function timeRoute(server: FastifyInstance, current: () => RoughtimeService): void {
  server.post(timeEndpoint.route, (request, reply) =>
    sendResult(reply.header("cache-control", "no-store"), current().respond(bodyOf(request))),
  );
}
