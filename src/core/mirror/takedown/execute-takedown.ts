import { type Digest, defined, Height, hasRule, limits, type Steps } from "../../base/index.ts";
import type { MirrorConfig, OrderedMessage } from "../execution.ts";
import { stateKeys } from "../keys.ts";
import type { OutcomeCode } from "../leaves.ts";
import type { Ledger } from "../ledger.ts";
import { encodeOutcome } from "../records.ts";
import type { Staging } from "../staging/staging.ts";
import type { DirectoryStore } from "../tree/directory.ts";
import type { Child } from "../tree/directory-node.ts";
import type { Entry } from "../tree/entry.ts";
import type { PendingUpdates } from "../update/pending-updates.ts";
import type { Notice } from "./notices.ts";
import { noticeLeaf, noticesAbout, noticesTree } from "./notices.ts";
import { encodeTakedown, readTakedown, type Takedown } from "./takedown-record.ts";
import { takedownHistoryFault, takedownSignersFault } from "./takedown-rules.ts";

interface TakedownContext {
  readonly ledger: Ledger;
  readonly config: MirrorConfig;
  readonly store: DirectoryStore;
  readonly pending: Pick<PendingUpdates, "isKnown" | "consumeQuota" | "onNotice">;
  readonly staging: Pick<Staging, "endCoveredBy">;
}

/** Work for verifying one approval, in the units of `Steps`. */
const approvalWork = 10;

/** Executes a takedown message. A valid one adds a notice, at a new height. */
export function* onTakedown(
  { bytes, author }: OrderedMessage,
  context: TakedownContext,
): Steps<void> {
  const { ledger, config, store, pending } = context;
  if (!hasRule("takedowns", ledger.state)) return ledger.ignore("UNKNOWN_MESSAGE", author);
  const { group, verifier, configuration } = config;
  const decoded = readTakedown(bytes, group, verifier);
  if (!decoded.ok) return ledger.ignore(decoded.error.code, author);
  const takedown = decoded.value;
  if (pending.isKnown(takedown.id)) return ledger.ignore("DUPLICATE_UPDATE", author);
  yield approvalWork * takedown.approvals.length;
  const { policy, tsMs, protocol, trees } = ledger.state;
  const { threshold } = configuration;
  const fault = takedownSignersFault(takedown, { policy, threshold, tsMs, protocol, verifier });
  // No outcome is recorded, or a writer could void a notice by removing an approval from it.
  if (fault !== undefined) return ledger.ignore(fault.code, author);
  const { record } = takedown;
  if (record.trees.length > 0 && !pending.consumeQuota(record.signer, limits.noticesPerHour))
    return finish(ledger, takedown, "over-quota");
  const earlier = noticesAbout(store, trees, record.content);
  yield earlier.length;
  if (takedownHistoryFault(record, earlier) !== undefined)
    return finish(ledger, takedown, "refused");
  if (hasRule("voidedVotes", ledger.state))
    yield* notifyPendingWork(
      earlier.find(({ number }) => number === record.lifts),
      context,
    );
  addNotice(takedown, context);
  finish(ledger, takedown, "published");
}

/**
 * A writer that has voted for an update erases a file that is taken down afterwards. A pending update is checked for such
 * files before it is published. The files of a stage are too many, so a stage that has outlasted a whole takedown ends.
 */
function* notifyPendingWork(
  lifted: Notice | undefined,
  { ledger, pending, staging }: TakedownContext,
): Steps<void> {
  pending.onNotice(ledger.state.height + 1);
  if (lifted !== undefined) yield* staging.endCoveredBy(lifted);
}

function addNotice({ record, wire }: Takedown, { ledger, store }: TakedownContext): void {
  const { height, trees, tsMs } = ledger.state;
  const insert = (root: Digest | undefined, [name = "", ...below]: readonly string[]): Child => {
    const old = store.get(root, name);
    const entry: Entry =
      below.length === 0
        ? noticeLeaf({ tsMs, wire })
        : { kind: "directory", ...insert(old?.kind === "directory" ? old.root : undefined, below) };
    return defined(store.edit(root, new Map([[name, entry]])), "a directory has its new entry");
  };
  const { root } = insert(trees, [noticesTree, record.content, String(height + 1)]);
  ledger.state = { ...ledger.state, trees: root };
}

/** Records the outcome in a leaf of a kind that released clients can read. */
function finish(ledger: Ledger, takedown: Takedown, outcome: OutcomeCode): void {
  const { id } = takedown;
  const height = Height(outcome === "published" ? ledger.state.height + 1 : 0);
  const leaf = ledger.append({ kind: "change", id, outcome, height });
  const record = { outcome, height, leaf, conflicts: [], wire: encodeTakedown(takedown) };
  ledger.writes.set(stateKeys.update(id), encodeOutcome(record));
  if (height > 0) ledger.raiseHeight({ by: id, tree: "", changes: undefined, changesBytes: 0 });
  ledger.events.push({ type: "finished", id, outcome, height });
}
