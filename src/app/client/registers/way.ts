import type { Digest } from "../../../core/base/index.ts";
import type { Network } from "../../../core/committee/index.ts";

/** A writer and the URL of its HTTP service. */
export type ServerOf = Pick<Network["writers"][number], "index" | "name" | "nodeKey" | "http">;

/** Resolves after `ms` milliseconds, or when `signal` aborts. */
export function pause(
  way: Pick<RegisterWay, "later">,
  ms: number,
  signal?: AbortSignal,
): Promise<void> {
  return new Promise((resolve) => {
    const end = (): void => {
      callOff();
      signal?.removeEventListener("abort", end);
      resolve();
    };
    const callOff = way.later(ms, end);
    signal?.addEventListener("abort", end);
  });
}

/** How a client of registers reaches their servers. */
export interface RegisterWay {
  /** The network in the newest epoch that is known here. */
  readonly network: Network;
  /** Sends one request to one server. Rejects with an error that has the server's code, if it gave one. */
  ask(
    server: ServerOf,
    request: Uint8Array,
    how: {
      readonly signal: AbortSignal;
      /** Whether the answer may be long. The request is then sent alone. */
      readonly isLong?: boolean;
      readonly waitMs?: number;
      readonly known?: Digest;
    },
  ): Promise<Uint8Array>;
  /** Asks a server for the way to a later epoch. Returns whether `network` has moved on. */
  advance(server: ServerOf): Promise<boolean>;
  /** Runs something after `ms` milliseconds. Returns the function that cancels it. */
  later(ms: number, run: () => void): () => void;
  /** Returns 32 random bytes. */
  nonce(): Digest;
  /** Returns a random integer from 0 up to `n` − 1. */
  below(n: number): number;
}
