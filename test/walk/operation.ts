import type { Prng } from "../../src/core/base/index.ts";
import type { Model } from "./model.ts";
import type { World } from "./world.ts";

/** Something that people do, or an accident. Success promises what the model says afterwards. */
export interface Operation {
  /** How often it is drawn. */
  readonly weight: number;
  /** Whether no accident happens meanwhile. */
  readonly isSteady?: true;
  /** Whether a walk that enables it begins with it, since other steps depend on it. */
  readonly isOpening?: true;
  /** Whether it is possible now. */
  readonly when?: (model: Model) => boolean;
  readonly run: (world: World, random: Prng) => Promise<void>;
}
