import type { Digest } from "../../../core/base/index.ts";
import type { Network } from "../../../core/committee/index.ts";

/** A writer and the URL of its HTTP service. */
export type RegisterServerAddress = Pick<
  Network["writers"][number],
  "index" | "name" | "nodeKey" | "http"
>;

/** Resolves after `ms` milliseconds, or when `signal` aborts. */
export function pause(
  transport: Pick<RegisterTransport, "later">,
  ms: number,
  signal?: AbortSignal,
): Promise<void> {
  return new Promise((resolve) => {
    const end = (): void => {
      cancel();
      signal?.removeEventListener("abort", end);
      resolve();
    };
    const cancel = transport.later(ms, end);
    signal?.addEventListener("abort", end);
  });
}

/** How a register client reaches the servers. It is public as the `way` option of `RegisterClient`. */
export interface RegisterTransport {
  /** The network in the newest known epoch. */
  readonly network: Network;
  /** Sends one request to one server. Rejects with an error that has the server's code, if it gave one. */
  ask(
    server: RegisterServerAddress,
    request: Uint8Array,
    options: {
      readonly signal: AbortSignal;
      /** Whether the response may be long. The request is then not batched. */
      readonly isLong?: boolean;
      readonly waitMs?: number;
      readonly known?: Digest;
    },
  ): Promise<Uint8Array>;
  /** Fetches epoch-change proofs from a server. Returns whether `network` is in a later epoch now. */
  advance(server: RegisterServerAddress): Promise<boolean>;
  /** Calls `run` after `ms` milliseconds. Returns the function that cancels it. */
  later(ms: number, run: () => void): () => void;
  /** Returns 32 random bytes. */
  nonce(): Digest;
  /** Returns a random integer from 0 up to `n` − 1. */
  below(n: number): number;
}
