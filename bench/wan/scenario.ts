import type { LinkQuality } from "./check-links.ts";
import type { Links } from "./links.ts";
import type { Network } from "./network.ts";
import type { Peers } from "./peers.ts";
import type { WanRow } from "./rows.ts";
import type { Shape } from "./trees.ts";

/** The sizes of the workloads. */
export interface Sizes {
  readonly small: Shape;
  readonly medium: Shape;
  readonly large: Shape;
  /** Size of the file that gets two insertions. */
  readonly imageMiB: number;
  /** Number of updates of one small file each that a new reader must fetch. */
  readonly updates: number;
  /** Number of runs of a task that takes a few round trips. */
  readonly repeats: number;
  readonly floodMs: number;
}

export const fullSizes: Sizes = {
  small: { files: 5000, fileBytes: 8000 },
  medium: { files: 200, fileBytes: 200_000 },
  large: { files: 4, fileBytes: 50_000_000 },
  imageMiB: 32,
  updates: 100,
  repeats: 3,
  floodMs: 40_000,
};

export const smallSizes: Sizes = {
  small: { files: 120, fileBytes: 8000 },
  medium: { files: 5, fileBytes: 200_000 },
  large: { files: 1, fileBytes: 3_000_000 },
  imageMiB: 4,
  updates: 5,
  repeats: 1,
  floodMs: 2000,
};

/** What a scenario starts with: shaped links, running peers, a new network whose hosts are stopped, and no files. */
export interface Setting {
  readonly links: Links;
  readonly quality: LinkQuality;
  readonly peers: Peers;
  readonly network: Network;
  readonly sizes: Sizes;
  /** For temporary files. */
  readonly directory: string;
}

/** Measures smalti and its baseline. */
export type Scenario = (setting: Setting) => Promise<readonly WanRow[]>;
