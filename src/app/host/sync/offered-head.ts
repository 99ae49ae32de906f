import type { FollowerPosition } from "../../shared/api/index.ts";
import type { CertifiedHead } from "../store/index.ts";

/** What a host can offer to a follower. */
export interface OfferedHead {
  /** The newest certified commit; 0 if there is none. */
  readonly certified: number;
  readonly head: Pick<CertifiedHead, "due"> | undefined;
  /** When a quorum last confirmed that the head is the newest, POSIX seconds. */
  readonly leaseS: number;
}

/**
 * Whether the head is new to a follower, and usable with the commits that it has or gets in the same response. A
 * checkpoint is cosigned before its commit is certified. Sent alone, it would be useless, and the follower would
 * suspect this host of merely provoking requests.
 */
export function isHeadNewTo(
  { head, certified, leaseS }: OfferedHead,
  after: Pick<FollowerPosition, "commit" | "size" | "leaseS">,
): boolean {
  const { size, commit } = head?.due ?? { size: 0, commit: 0 };
  if (commit > Math.max(after.commit, certified)) return false;
  return size > after.size || (size === after.size && leaseS > after.leaseS);
}
