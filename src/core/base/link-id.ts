import type { Author } from "./brand.ts";

/** Identifies one link to a peer. A message for an earlier link must not be sent on a later one. */
export interface LinkId {
  readonly peer: Author;
  readonly session: number;
}
