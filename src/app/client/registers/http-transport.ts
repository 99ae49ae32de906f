import { randomBytes, randomInt } from "node:crypto";
import { type Digest, toHex } from "../../../core/base/index.ts";
import type { Network } from "../../../core/committee/index.ts";
import type { Trust } from "../../../core/proof/index.ts";
import { call, registersEndpoint } from "../../shared/api/index.ts";
import { ServerError } from "../../shared/http/index.ts";
import { asEpochTrust, type EpochTrust } from "../verify/index.ts";
import { RegisterClient } from "./client.ts";
import { RequestBatcher } from "./request-batcher.ts";
import type { RegisterServerAddress, RegisterTransport } from "./transport.ts";

/** Timeout of a request, in addition to its long-poll wait, milliseconds. */
const timeoutMs = 5000;
/** The caller of a long request usually aborts it earlier. */
const longDeadlineMs = 180_000;
/** Shortest time between two polls of the bootstrap hosts, milliseconds. */
const bootstrapEveryMs = 5000;

/** Calls `run` after `ms` milliseconds. Returns the function that cancels it. */
export function later(ms: number, run: () => void): () => void {
  const timer = setTimeout(run, ms);
  return () => clearTimeout(timer);
}

/** Reaches the writers' registers over HTTP. */
export class HttpRegisterTransport implements RegisterTransport {
  readonly #trust: EpochTrust;
  /** Base URL → the batcher of requests to that server. Bound: one per writer that was ever contacted. */
  readonly #batchers = new Map<string, RequestBatcher>();
  readonly later = later;
  readonly #bootstrapHosts: readonly string[];
  /** The last poll of the bootstrap hosts, and the time until which there is no other. */
  #bootstrapPoll: { readonly done: Promise<unknown>; readonly untilMs: number } | undefined;

  /**
   * If the known writers do not respond, the `bootstrapHosts` are polled for epoch-change proofs that lead to the
   * current ones.
   */
  constructor(trust: EpochTrust, bootstrapHosts: readonly string[] = []) {
    this.#trust = trust;
    this.#bootstrapHosts = bootstrapHosts;
  }

  get network(): Network {
    return this.#trust.network;
  }

  async ask(
    server: RegisterServerAddress,
    request: Uint8Array,
    options: Parameters<RegisterTransport["ask"]>[2],
  ): Promise<Uint8Array> {
    try {
      return await this.#send(server, request, options);
    } catch (error) {
      // The caller retries, and then notices whether the network has entered a later epoch.
      if (!options.signal.aborted && !(error instanceof ServerError))
        void this.#pollBootstrapHosts();
      throw error;
    }
  }

  #pollBootstrapHosts(): Promise<unknown> {
    const nowMs = performance.now();
    if (this.#bootstrapPoll === undefined || this.#bootstrapPoll.untilMs < nowMs) {
      const done = Promise.all(this.#bootstrapHosts.map((http) => this.advance({ http })));
      this.#bootstrapPoll = { done, untilMs: nowMs + bootstrapEveryMs };
    }
    return this.#bootstrapPoll.done;
  }

  #send(
    { http }: RegisterServerAddress,
    request: Uint8Array,
    { signal, isLong = false, waitMs = 0, known }: Parameters<RegisterTransport["ask"]>[2],
  ): Promise<Uint8Array> {
    if (waitMs === 0 && !isLong) return this.#batcherFor(http).send(request, signal);
    const params = { waitS: waitMs / 1000, known: known ?? "" };
    return call(http, registersEndpoint, params, {
      body: request,
      timeoutMs: timeoutMs + waitMs,
      ...(isLong && { deadlineMs: longDeadlineMs }),
      signal,
    });
  }

  #batcherFor(http: string): RequestBatcher {
    const batcher =
      this.#batchers.get(http) ??
      new RequestBatcher((body, isBatch) =>
        call(http, registersEndpoint, { isBatch }, { body, timeoutMs }),
      );
    this.#batchers.set(http, batcher);
    return batcher;
  }

  advance({ http }: Pick<RegisterServerAddress, "http">): Promise<boolean> {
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
 * Returns a client for the registers of a network: `read`, `write`, `list`, `past`, `watch`. `servers` are any hosts of
 * the network. The client finds the current writers through them once all writers of the genesis have left.
 */
export function registersOf(
  trust: Trust,
  { servers = [] }: { readonly servers?: readonly string[] } = {},
): RegisterClient {
  const epochTrust = asEpochTrust(trust);
  return new RegisterClient({
    way: new HttpRegisterTransport(epochTrust, servers),
    verifier: trust.verifier,
  });
}
