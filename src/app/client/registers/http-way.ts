import { randomBytes, randomInt } from "node:crypto";
import { type Digest, limits, toHex } from "../../../core/base/index.ts";
import type { Network } from "../../../core/committee/index.ts";
import { askBytes, ServerError } from "../../shared/http/index.ts";
import { EpochTrust, type Trust } from "../trees/index.ts";
import { Batches } from "./batches.ts";
import { RegisterClient } from "./client.ts";
import type { RegisterWay, ServerOf } from "./way.ts";

/** Path at which writers answer requests about registers. */
const registersPath = "/.smalti/v1/registers";
/** Time limit for an answer, on top of the wait that it asks for, milliseconds. */
const timeoutMs = 5000;
/** Time between two questions to the same guides, milliseconds. */
const guidesEveryMs = 5000;

/** Runs something after `ms` milliseconds. Returns the function that cancels it. */
export function later(ms: number, run: () => void): () => void {
  const timer = setTimeout(run, ms);
  return () => clearTimeout(timer);
}

/** Reaches the writers' registers over HTTP. */
export class HttpWay implements RegisterWay {
  readonly #trust: EpochTrust;
  /**
   * Base URL → requests to that server, which are sent together while it is busy. Bound: one queue per writer that was
   * ever asked.
   */
  readonly #batches = new Map<string, Batches>();
  readonly later = later;
  readonly #guides: readonly string[];
  /** The last question to the guides, and when there may be another one. */
  #guided: { readonly done: Promise<unknown>; readonly untilMs: number } | undefined;

  /** `guides` are hosts that may know the way to the present writers, if those that are known here do not answer. */
  constructor(trust: EpochTrust, guides: readonly string[] = []) {
    this.#trust = trust;
    this.#guides = guides;
  }

  get network(): Network {
    return this.#trust.network;
  }

  async ask(
    server: ServerOf,
    request: Uint8Array,
    how: Parameters<RegisterWay["ask"]>[2],
  ): Promise<Uint8Array> {
    try {
      return await this.#send(server, request, how);
    } catch (error) {
      // The caller tries again, and sees then whether the network has moved on.
      if (!how.signal.aborted && !(error instanceof ServerError)) void this.#askGuides();
      throw error;
    }
  }

  #askGuides(): Promise<unknown> {
    const nowMs = performance.now();
    if (this.#guided === undefined || this.#guided.untilMs < nowMs) {
      const done = Promise.all(this.#guides.map((http) => this.advance({ http })));
      this.#guided = { done, untilMs: nowMs + guidesEveryMs };
    }
    return this.#guided.done;
  }

  #send(
    { http }: ServerOf,
    request: Uint8Array,
    { signal, isLong = false, waitMs = 0, known }: Parameters<RegisterWay["ask"]>[2],
  ): Promise<Uint8Array> {
    if (waitMs === 0 && !isLong) return this.#batchesTo(http).ask(request, signal);
    const url = `${http}${registersPath}?wait=${waitMs / 1000}&known=${known ?? ""}`;
    return post(url, request, { timeoutMs: timeoutMs + waitMs, signal });
  }

  #batchesTo(http: string): Batches {
    const known =
      this.#batches.get(http) ??
      new Batches((body, isMany) =>
        post(`${http}${registersPath}${isMany ? "?many" : ""}`, body, { timeoutMs }),
      );
    this.#batches.set(http, known);
    return known;
  }

  advance({ http }: Pick<ServerOf, "http">): Promise<boolean> {
    return this.#trust.advance(http, { timeoutMs }).catch(() => false);
  }

  nonce(): Digest {
    return toHex(randomBytes(32)) as Digest;
  }

  below(n: number): number {
    return randomInt(n);
  }
}

/**
 * Returns a client for the registers of a network, for programs: `read`, `write`, `list`, `past`, `watch`. `servers` are
 * any hosts of the network. They lead to the present writers once all those of the genesis have left.
 */
export function registersOf(
  trust: Trust,
  { servers = [] }: { readonly servers?: readonly string[] } = {},
): RegisterClient {
  const known = trust instanceof EpochTrust ? trust : new EpochTrust(trust);
  return new RegisterClient({ way: new HttpWay(known, servers), verifier: trust.verifier });
}

function post(
  url: string,
  body: Uint8Array,
  how: { readonly timeoutMs: number; readonly signal?: AbortSignal },
): Promise<Uint8Array> {
  const headers = { "content-type": "application/octet-stream" };
  return askBytes(url, limits.registerAnswerBytesMax, { method: "POST", headers, body, ...how });
}
