// Which updates may create, reschedule or withdraw an embargo.

import {
  type Digest,
  fromHex,
  hasRule,
  limits,
  type PublicKey,
  type RuleContext,
} from "../../base/index.ts";
import { isPvssDealingValid } from "../../secret/index.ts";
import type { MirrorConfig } from "../execution.ts";
import type { OutcomeCode } from "../leaves.ts";
import type { MirrorState } from "../state.ts";
import { areAnnounced } from "../threshold/share-keys.ts";
import type { Change } from "../tree/changes.ts";
import { isSealedTreeName } from "../tree/path.ts";
import { type UpdateRecord, updateOf } from "../update/update.ts";
import type { Embargo } from "./embargo-state.ts";
import {
  type EmbargoTerms,
  embargoContext,
  embargoHolders,
  neverMs,
  readTerms,
} from "./embargo-terms.ts";

/** Finds the embargo on a sealed tree. */
export function findEmbargo(
  { embargoes }: Pick<MirrorState, "embargoes">,
  tree: string,
): readonly [Digest, Embargo] | undefined {
  return [...embargoes].find(([, embargo]) => embargo.tree === tree);
}

/** Whether the key of an embargo is still secret. */
export const isEncrypted = ({ phase }: Embargo): boolean => phase === "sealed" || phase === "due";

/** Returns the embargo terms of an update; `undefined` if it has none or they are malformed. */
export function embargoTerms({ embargo }: UpdateRecord): EmbargoTerms | undefined {
  const terms = embargo && readTerms(embargo);
  return terms?.ok === true ? terms.value : undefined;
}

/**
 * Returns the reason why an update may not create or reschedule an embargo, or `undefined`. It does not verify the
 * shares. Writers check this before they order the update, and all hosts check it before they publish it.
 */
export function embargoRefusal(
  record: UpdateRecord,
  state: Pick<MirrorState, "embargoes" | "tsMs" | "protocol" | "shareKeys" | "pending"> & {
    /** When the update was ordered, if that was earlier. */
    readonly acceptedMs?: number | undefined;
  },
  { configuration }: Pick<MirrorConfig, "configuration">,
): OutcomeCode | undefined {
  if (record.embargo === undefined) return undefined;
  const terms = embargoTerms(record);
  const isSealedTree = isSealedTreeName(record.tree);
  if (terms === undefined || !isSealedTree || !areTermsValid(terms, state)) return "malformed";
  const existing = findEmbargo(state, record.tree)?.[1];
  if (terms.sealed === undefined)
    return existing && mayChange(existing, state, terms) ? undefined : "refused";
  if (existing !== undefined || isLongPast(terms, state)) return "refused";
  if (!isDealtTo(terms.sealed, { shareKeys: state.shareKeys, configuration })) return "expired";
  return isFull(record.publisher, state) ? "busy" : undefined;
}

/** Whether the current writers have shares. They have none if the epoch has changed since those were dealt. */
function isDealtTo(
  { epoch, recipients }: NonNullable<EmbargoTerms["sealed"]>,
  registry: Parameters<typeof areAnnounced>[1] & Pick<MirrorConfig, "configuration">,
): boolean {
  const isAnnounced = recipients === undefined || areAnnounced(recipients, registry, "embargo");
  return epoch === registry.configuration.epoch && isAnnounced;
}

/** Whether order time is ahead of the publisher's clock, so that the release would appear at once. */
const isLongPast = (
  { untilMs }: EmbargoTerms,
  at: RuleContext & { readonly acceptedMs?: number | undefined },
): boolean =>
  hasRule("timeResets", at) && untilMs + limits.clockAheadMs < (at.acceptedMs ?? at.tsMs);

/** Once an embargo is due, the writers reveal their shares, and no later time can stop that. */
function mayChange(
  embargo: Embargo,
  at: RuleContext & Pick<MirrorState, "pending">,
  terms: EmbargoTerms,
): boolean {
  if (isWithdrawal(terms)) return mayWithdraw(embargo, at);
  const { untilMs } = terms;
  const isTooLate =
    embargo.phase === "due" && untilMs > at.tsMs && hasRule("dueEmbargoIsFinal", at);
  return isEncrypted(embargo) && !isTooLate;
}

const isWithdrawal = ({ untilMs, sealed }: EmbargoTerms): boolean =>
  untilMs === neverMs && sealed === undefined;

/** Whether the release of an embargo has no outcome yet. Only the removal of the sealed tree follows the release. */
function mayWithdraw(
  { phase, tree, releasedUpdate }: Embargo,
  { pending }: Pick<MirrorState, "pending">,
): boolean {
  if (phase !== "open" || releasedUpdate === undefined) return phase !== "over";
  const released = pending.get(releasedUpdate);
  return released !== undefined && updateOf(released.wire)?.tree !== tree;
}

function areTermsValid({ untilMs, sealed }: EmbargoTerms, context: RuleContext): boolean {
  if (isWithdrawal({ untilMs, sealed })) return hasRule("checkedWithdrawal", context);
  // Hosts of protocol version 1 cannot decode terms with recipients.
  const isKnown = sealed?.recipients === undefined || hasRule("shareKeys", context);
  return isKnown && untilMs <= context.tsMs + limits.embargoMs;
}

function isFull(publisherKey: PublicKey, { embargoes }: Pick<MirrorState, "embargoes">): boolean {
  const own = [...embargoes.values()].filter(({ publisher }) => publisher === publisherKey);
  return embargoes.size >= limits.embargoesMax || own.length >= limits.embargoesPerPublisherMax;
}

/** Verifies the PVSS dealing of an update, if it has one. */
export function isDealingValid(
  record: UpdateRecord,
  { configuration }: Pick<MirrorConfig, "configuration">,
): boolean {
  const { untilMs = 0, sealed } = embargoTerms(record) ?? {};
  if (sealed === undefined) return true;
  const context = fromHex(embargoContext(record, { untilMs, ...sealed }));
  return isPvssDealingValid(
    sealed.dealing,
    embargoHolders(configuration, sealed.recipients),
    context,
  );
}

/** What an update changes, and the root of its tree before and after. */
interface Edit {
  readonly changes: readonly Change[];
  readonly before: Digest | undefined;
  readonly after: Digest | undefined;
}

/**
 * Whether an update may make this edit. A sealed tree is created in one update, and afterwards allows only deletions.
 */
export function isEditAllowed(record: UpdateRecord, { changes, before, after }: Edit): boolean {
  if (!isSealedTreeName(record.tree)) return true;
  const terms = embargoTerms(record);
  if (terms === undefined) return changes.every(({ leaf }) => leaf === undefined);
  if (isWithdrawal(terms)) return after === undefined;
  return terms.sealed === undefined ? before === after : before === undefined;
}
