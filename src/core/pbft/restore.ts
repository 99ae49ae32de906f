import { applyAction, initialState, type RoundState } from "./agreement.ts";
import type { PbftConfig } from "./config.ts";
import { genesisHeader } from "./header.ts";
import type { Certified } from "./proposal.ts";
import type { PbftRecord } from "./records.ts";
import type { Request } from "./request.ts";

/** What a writer knows from its write-ahead log. */
export interface Restored {
  /** The batches, oldest first. */
  readonly decisions: readonly Certified[];
  readonly state: RoundState;
  /** Those that were logged for the next batch. */
  readonly requests: readonly Request[];
  readonly isRecovering: boolean;
}

/** Reads the records of the log, in the order in which they were written. */
export function restore(records: readonly PbftRecord[], config: PbftConfig): Restored {
  const decisions = records.flatMap((record) => (record.kind === "decided" ? record.decided : []));
  const last = decisions.at(-1)?.header ?? genesisHeader(config);
  const height = last.index + 1;
  const actions = records.flatMap((record) =>
    record.kind === "action" && record.action.vote.height === height ? record.action : [],
  );
  return {
    decisions,
    state: actions.reduce(applyAction, initialState(last)),
    requests: records.flatMap((record) =>
      record.kind === "request" && record.height === height ? record.request : [],
    ),
    isRecovering: records.findLast((record) => record.kind === "recovery")?.isOver === false,
  };
}
