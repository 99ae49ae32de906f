import type { Digest } from "../base/index.ts";
import type { LogRecord, RecordName } from "../consensus/index.ts";
import { type Batch, genesisBatch } from "./batch.ts";
import { Chain } from "./chain.ts";
import type { PbftConfig } from "./config.ts";
import type { PbftRecord, ViewState } from "./records.ts";
import { highestTip } from "./view-change.ts";
import { genesisTip, type Tip, type VoteCertificate } from "./vote.ts";

/** State of the agreement according to the host's write-ahead log. */
export interface RestoredState {
  readonly chain: Chain;
  readonly state: ViewState;
  /** The batch on which its view builds. */
  readonly base: Tip;
  /** The newest commit certificate in the log. */
  readonly committed: VoteCertificate | undefined;
  /** Proposals beyond the last accepted batch, by digest. */
  readonly proposals: ReadonlyMap<Digest, Batch>;
  /** Records in the log that belong to batches in flight. */
  readonly names: readonly RecordName[];
}

/** Restores the state from the log's records, oldest first. */
export function restoreState(logged: readonly LogRecord[], config: PbftConfig): RestoredState {
  // The caller read the records with this algorithm.
  const records = logged as readonly PbftRecord[];
  const accepted = records.reduce(
    (last, record) => (record.kind === "accepted" ? record.proposal : last),
    genesisBatch(config),
  );
  const state = records.reduce<ViewState>(
    (last, record) => (record.kind === "standing" ? record.standing : last),
    {
      view: 0,
      isActive: true,
      newView: undefined,
      tip: genesisTip(config),
      votes: [],
    },
  );
  const chain = new Chain(accepted);
  const proposals = new Map<Digest, Batch>();
  const requests = new Map(
    records.flatMap((one) => (one.kind === "request" ? [[one.request.digest, one.request]] : [])),
  );
  for (const record of records) {
    if (record.kind !== "proposed" || record.proposal.index <= accepted.index) continue;
    proposals.set(record.proposal.digest, record.proposal);
    chain.add(record.proposal, ({ digest }) => requests.get(digest));
  }
  const { newView } = state;
  const highest = newView && highestTip(newView.changes);
  return {
    chain,
    state,
    proposals,
    committed: records.findLast((record) => record.kind === "certified")?.certificate,
    base: highest ? { ...highest, certificate: newView?.certificate } : genesisTip(config),
    names: records.flatMap(({ kind, name }) =>
      kind !== "accepted" && name.place > accepted.index ? [name] : [],
    ),
  };
}
