import type { FastifyInstance } from "fastify";
import type { Result } from "../../../../core/base/index.ts";
import {
  type ContextSpelling,
  type Delegation,
  delegate,
  respondWithTime,
} from "../../../../core/time/index.ts";
import { type LoadedKey, newKey } from "../../../../io/files/index.ts";
import { timeEndpoint } from "../../../shared/api/index.ts";
import { bodyOf, sendResult } from "../../gateway/index.ts";

/** Validity of one delegated key, and how far the clock may be set back meanwhile; seconds. */
const delegationS = 86_400;
const setBackS = 3600;

/**
 * A Roughtime server (RFC 10049): responds with the time, and a signature that clients and third parties can verify.
 */
export class RoughtimeService {
  readonly #nodeKey: LoadedKey;
  readonly #nowMs: () => number;
  readonly #delegations: Partial<Record<ContextSpelling, Delegation>> = {};

  constructor(deps: { readonly nodeKey: LoadedKey; readonly nowMs?: () => number }) {
    this.#nodeKey = deps.nodeKey;
    this.#nowMs = deps.nowMs ?? (() => Date.now());
  }

  /** Returns the response to a request. Error code: MALFORMED. */
  respond(
    request: Uint8Array,
    nowMs = this.#nowMs(),
    spelling: ContextSpelling = "rfc",
  ): Result<Uint8Array> {
    const nowS = Math.floor(nowMs / 1000);
    let delegation = this.#delegations[spelling];
    const { endS = 0 } = delegation ?? {};
    const isValid = nowS <= endS && nowS >= endS - delegationS - setBackS;
    if (delegation === undefined || !isValid) {
      const period = { sinceS: nowS - setBackS, endS: nowS + delegationS };
      delegation = delegate(this.#nodeKey.signer, newKey().signer, { ...period, spelling });
      this.#delegations[spelling] = delegation;
    }
    return respondWithTime(request, delegation, nowMs);
  }
}

/** Serves Roughtime over HTTP. Clients before 0.3.0 send no query, and verify only the drafts' context strings. */
export function timeRoute(server: FastifyInstance, current: () => RoughtimeService): void {
  server.post<{ Querystring: { contexts?: unknown } }>(timeEndpoint.route, (request, reply) => {
    const spelling = request.query.contexts === "rfc" ? "rfc" : "draft";
    const response = current().respond(bodyOf(request), undefined, spelling);
    return sendResult(reply.header("cache-control", "no-store"), response);
  });
}
