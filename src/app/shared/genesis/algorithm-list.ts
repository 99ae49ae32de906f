import type { Algorithm } from "../../../core/consensus/index.ts";
import { dag } from "../../../core/dag/index.ts";
import { pbft } from "../../../core/pbft/index.ts";
import { collector } from "../../../core/pipelined-pbft/index.ts";

/** The consensus algorithms that this program implements. A genesis refers to them by name. */
export const algorithms: readonly Algorithm[] = [dag, pbft, collector];
