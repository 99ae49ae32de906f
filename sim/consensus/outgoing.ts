import type { Author } from "../../src/core/base/index.ts";

/**
 * Returns what is sent to `peer` instead of a frame: the frame itself from an honest host, anything from an adversary.
 */
export type Outgoing = (
  frame: Uint8Array,
  peer: Author,
) => readonly { readonly frame: Uint8Array; readonly extraMs?: number }[];
