import type { EpochTrust } from "../verify/index.ts";

/** A network, and the servers to query about it. Up to f of them may lie. */
export interface Sources {
  readonly trust: EpochTrust;
  readonly servers: readonly string[];
}
