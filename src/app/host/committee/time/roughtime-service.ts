import type { FastifyInstance } from "fastify";
import type { Result } from "../../../../core/base/index.ts";
import { answerTime, type Delegation, delegate } from "../../../../core/time/index.ts";
import { type LoadedKey, newKey } from "../../../../io/files/index.ts";
import { answer, bodyOf } from "../../gateway/index.ts";

/** How long one key signs the time, seconds, and how far the clock may be set back meanwhile. */
const [delegatedS, backS] = [86_400, 3600];

/** Answers the question what time it is (Roughtime, RFC 10049), with a signature that clients and others can verify. */
export class TimeDesk {
  readonly #nodeKey: LoadedKey;
  #delegation: Delegation | undefined;

  constructor({ nodeKey }: { readonly nodeKey: LoadedKey }) {
    this.#nodeKey = nodeKey;
  }

  /** Answers a request. Fault: MALFORMED. */
  answer(request: Uint8Array, nowMs = Date.now()): Result<Uint8Array> {
    const nowS = Math.floor(nowMs / 1000);
    const { endS = 0 } = this.#delegation ?? {};
    const isValid = nowS <= endS && nowS >= endS - delegatedS - backS;
    if (this.#delegation === undefined || !isValid) {
      const period = { sinceS: nowS - backS, endS: nowS + delegatedS };
      this.#delegation = delegate(this.#nodeKey.signer, newKey().signer, period);
    }
    return answerTime(request, this.#delegation, nowMs);
  }
}

/** Serves signed answers to the question what time it is. */
export function timeRoute(server: FastifyInstance, now: () => TimeDesk): void {
  server.post("/.smalti/v1/time", (request, reply) =>
    answer(reply.header("cache-control", "no-store"), now().answer(bodyOf(request))),
  );
}
