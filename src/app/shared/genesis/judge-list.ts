import type { Algorithm } from "../../../core/consensus/index.ts";
import { dagForJudges } from "../../../core/dag/index.ts";
import { votingForJudges } from "../../../core/pbft/index.ts";

/** Takes the place of `algorithm-list.ts` in the bundle of `get`, `cat` and `ls`, which only verify. */
export const algorithms: readonly Algorithm[] = [dagForJudges, ...votingForJudges];
