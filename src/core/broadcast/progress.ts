import { assert, limits, type Result } from "../base/index.ts";
import { encode, fields, natural, read, type Shape, type Value } from "../codec/index.ts";

/** How much of the order a host has, and how fresh that is. */
export interface Progress {
  readonly epoch: number;
  /** Index of its last commit. */
  readonly commit: number;
  /** Size of its newest certified checkpoint, in leaves of the transparency log. */
  readonly size: number;
  /** Lease of that checkpoint, POSIX seconds. */
  readonly leaseS: number;
}

/** Progress of a host that has nothing yet. */
export const noProgress: Progress = { epoch: 0, commit: 0, size: 0, leaseS: 0 };

/** Whether a host at `progress` has anything that a host at `other` lacks. */
export function isAhead(progress: Progress, other: Progress): boolean {
  if (progress.epoch !== other.epoch) return progress.epoch > other.epoch;
  return (
    progress.commit > other.commit || progress.size > other.size || progress.leaseS > other.leaseS
  );
}

export function progressValue({ epoch, commit, size, leaseS }: Progress): Value {
  assert(epoch <= limits.epochsMax, "peers accept this epoch");
  return [epoch, commit, size, leaseS];
}

export const progressShape: Shape<Progress> = (value, what) => {
  const [epoch, commit, size, leaseS] = fields(4)(value, what);
  return {
    epoch: natural(limits.epochsMax)(epoch, `${what}.epoch`),
    commit: natural()(commit, `${what}.commit`),
    size: natural()(size, `${what}.size`),
    leaseS: natural()(leaseS, `${what}.leaseS`),
  };
};

/** Encodes a progress as a message of its own. */
export function encodeProgress(progress: Progress): Uint8Array {
  return encode(progressValue(progress));
}

/** Reads {@link encodeProgress}. Error codes: MALFORMED_*, NOT_CANONICAL. */
export function readProgress(wire: Uint8Array): Result<Progress> {
  return read(wire, progressShape, "progress");
}
