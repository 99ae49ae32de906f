import {
  assert,
  type Digest,
  fail,
  fromHex,
  Height,
  hasRule,
  limits,
  ok,
  type PublicKey,
  type Result,
  type RuleContext,
  type Steps,
} from "../../base/index.ts";
import { configurationDigest, type EpochConfiguration } from "../../committee/index.ts";
import { isDealt, joinDealt, keyFrom } from "../../secret/index.ts";
import type { MirrorConfig, MirrorView, OrderedMessage } from "../execution.ts";
import { stateKeys } from "../keys.ts";
import type { OutcomeCode } from "../leaves.ts";
import type { Ledger } from "../ledger.ts";
import type { MirrorState } from "../state.ts";
import { areAnnounced, areSameRecipients, recipientsIn } from "../threshold/share-keys.ts";
import type { Change } from "../tree/changes.ts";
import { unsealedTreeName } from "../tree/path.ts";
import { mayWrite } from "../update/policy.ts";
import type { SignedUpdate, UpdateRecord } from "../update/update.ts";
import { decodeSeal, type Embargo, encodeSeal, type Seal } from "./embargo-state.ts";
import {
  aboutSealed,
  contentKeyOf,
  type EmbargoTerms,
  holdersOf,
  isReleased,
  openedUpdateIds,
  openedUpdates,
  readTerms,
} from "./embargo-terms.ts";
import {
  isSameShare,
  isWordSigned,
  isWordTrue,
  readShareWord,
  type SignedWord,
} from "./share-message.ts";

/** What an embargo that has ended still releases, and the publishers who signed it. */
export interface Released {
  readonly embargo: Digest;
  readonly updates: readonly Uint8Array[];
  readonly approvedBy: Seal["approvedBy"];
}

/** Work of checking one share, in the units of `Steps`. */
const shareWork = 50;

/** Finds the embargo on a sealed tree. */
function embargoOn(
  { embargoes }: Pick<MirrorState, "embargoes">,
  tree: string,
): readonly [Digest, Embargo] | undefined {
  return [...embargoes].find(([, embargo]) => embargo.tree === tree);
}

const isClosed = ({ phase }: Embargo): boolean => phase === "sealed" || phase === "due";

/** The terms of an update; `undefined` if it has none that can be read. */
export function termsOf({ embargo }: UpdateRecord): EmbargoTerms | undefined {
  const terms = embargo && readTerms(embargo);
  return terms?.ok === true ? terms.value : undefined;
}

/**
 * Why an update may not begin or change an embargo. `undefined`: it may, if its shares are right. Writers ask before they
 * order it, and all hosts before they publish it.
 */
export function embargoRefusal(
  record: UpdateRecord,
  state: Pick<MirrorState, "embargoes" | "tsMs" | "protocol" | "shareKeys">,
  { configuration }: Pick<MirrorConfig, "configuration">,
): OutcomeCode | undefined {
  if (record.embargo === undefined) return undefined;
  const terms = termsOf(record);
  const isSealedTree = unsealedTreeName(record.tree) !== record.tree;
  if (terms === undefined || !isSealedTree || !areValid(terms, state)) return "malformed";
  const present = embargoOn(state, record.tree)?.[1];
  if (terms.sealed === undefined) return present && isClosed(present) ? undefined : "refused";
  if (present !== undefined) return "refused";
  // The writers changed meanwhile, and the present ones have no shares.
  if (terms.sealed.epoch !== configuration.epoch) return "expired";
  const { recipients } = terms.sealed;
  const registry = { shareKeys: state.shareKeys, configuration };
  if (recipients !== undefined && !areAnnounced(recipients, registry, "embargo")) return "expired";
  return isFull(record.publisher, state) ? "busy" : undefined;
}

function areValid({ untilMs, sealed }: EmbargoTerms, at: RuleContext): boolean {
  // Released hosts cannot decode terms with recipients.
  const isKnown = sealed?.recipients === undefined || hasRule("shareKeys", at);
  return isKnown && untilMs <= at.tsMs + limits.embargoMs;
}

function isFull(by: PublicKey, { embargoes }: Pick<MirrorState, "embargoes">): boolean {
  const own = [...embargoes.values()].filter(({ publisher }) => publisher === by);
  return embargoes.size >= limits.embargoesMax || own.length >= limits.embargoesPerPublisherMax;
}

/** Whether the writers get shares of the key that an update brings, if it brings one. */
function areSharesRight(
  record: UpdateRecord,
  { configuration }: Pick<MirrorConfig, "configuration">,
): boolean {
  const { untilMs = 0, sealed } = termsOf(record) ?? {};
  if (sealed === undefined) return true;
  const about = fromHex(aboutSealed(record, { untilMs, ...sealed }));
  return isDealt(sealed.dealt, holdersOf(configuration, sealed.recipients), about);
}

/** What an update changes, and the root of its tree before and after. */
interface Edit {
  readonly changes: readonly Change[];
  readonly before: Digest | undefined;
  readonly after: Digest | undefined;
}

/** Whether an update may edit its tree so. A sealed tree comes as a whole, and is only deleted afterwards. */
export function isEditAllowed(record: UpdateRecord, { changes, before, after }: Edit): boolean {
  if (unsealedTreeName(record.tree) === record.tree) return true;
  const terms = termsOf(record);
  if (terms === undefined) return changes.every(({ leaf }) => leaf === undefined);
  return terms.sealed === undefined ? before === after : before === undefined;
}

/** Executes what concerns embargoes, on the ledger of one batch. */
export class Embargoes {
  readonly #ledger: Ledger;
  readonly #config: MirrorConfig;

  constructor(ledger: Ledger, config: MirrorConfig) {
    this.#ledger = ledger;
    this.#config = config;
  }

  #set(id: Digest, embargo: Embargo | undefined): void {
    const embargoes = new Map(this.#ledger.state.embargoes);
    if (embargo === undefined) embargoes.delete(id);
    else embargoes.set(id, embargo);
    assert(embargoes.size <= limits.embargoesMax, "embargoes keep within their bound");
    this.#ledger.state = { ...this.#ledger.state, embargoes };
    this.#ledger.events.push({ type: "embargo" });
  }

  #keep(id: Digest, seal: Seal | undefined): void {
    this.#ledger.writes.set(stateKeys.seal(id), seal && encodeSeal(seal));
  }

  #sealOf(id: Digest): Seal {
    const stored = this.#ledger.get(stateKeys.seal(id));
    assert(stored !== undefined, "every embargo has a seal");
    return decodeSeal(stored);
  }

  /** Why an update may not be published with its embargo. */
  *refusal({ record }: SignedUpdate): Steps<OutcomeCode | undefined> {
    if (record.embargo === undefined || isReleased(record)) return undefined;
    yield shareWork * this.#config.configuration.members.length;
    const refusal = embargoRefusal(record, this.#ledger.state, this.#config);
    return refusal ?? (areSharesRight(record, this.#config) ? undefined : "malformed");
  }

  /** What embargoes have released, and what is not finished yet. It needs no room, and waits for as long as it must. */
  get released(): ReadonlySet<Digest> {
    const { embargoes } = this.#ledger.state;
    return new Set([...embargoes.values()].flatMap(({ awaited }) => awaited ?? []));
  }

  /**
   * Begins the embargo that a published update brings, or changes its time. Forgets that on a tree that is gone, and
   * returns the update that it released last.
   */
  published(
    { id, record }: SignedUpdate,
    { approvedBy, isThere }: { readonly approvedBy: Iterable<PublicKey>; isThere: boolean },
  ): Digest | undefined {
    const present = embargoOn(this.#ledger.state, record.tree);
    if (present !== undefined && !isThere) {
      this.#keep(present[0], undefined);
      this.#set(present[0], undefined);
      return present[1].awaited;
    }
    const terms = termsOf(record);
    if (terms !== undefined && isThere) this.#begin({ id, record }, terms, approvedBy);
    return undefined;
  }

  #begin(
    { id, record }: Pick<SignedUpdate, "id" | "record">,
    { untilMs, sealed }: EmbargoTerms,
    approvedBy: Iterable<PublicKey>,
  ): void {
    const { tree, publisher, changes } = record;
    const present = embargoOn(this.#ledger.state, tree);
    if (present !== undefined) return this.#set(present[0], { ...present[1], untilMs });
    if (sealed === undefined) return;
    const { epoch, body, dealt, recipients } = sealed;
    this.#keep(id, {
      ...{ body, changes: changes.digest },
      ...{ approvedBy: [...approvedBy], holders: holdersOf(this.#config.configuration) },
      ...{ shares: dealt.shares, liars: new Set(), shown: new Map(), to: 0, dealt: new Map() },
      recipients,
      key: undefined,
    });
    const about = aboutSealed(record, { untilMs, ...sealed });
    const shares = { epoch, about, awaited: undefined };
    this.#set(id, { tree, publisher, untilMs, phase: "sealed", ...shares });
  }

  /**
   * Ends the embargoes whose time has come: from now on writers show their shares. While the publisher has no right to the
   * tree, its release stays closed.
   */
  end(): void {
    const { embargoes, tsMs, policy } = this.#ledger.state;
    for (const [id, embargo] of embargoes) {
      const isTime = embargo.phase === "sealed" && embargo.untilMs <= tsMs;
      if (isTime && mayWrite(policy, embargo, tsMs)) this.#set(id, { ...embargo, phase: "due" });
    }
  }

  /** Takes what a holder says about its share. */
  *onShare({ bytes, author }: OrderedMessage): Steps<void> {
    const read = readShareWord(bytes);
    const { configuration, verifier, group } = this.#config;
    const get = (key: string): Uint8Array | undefined => this.#ledger.get(key);
    const at = { state: this.#ledger.state, get, configuration, verifier, group };
    const found = read.ok ? pendingShare(read.value, at) : read;
    if (!found.ok) return this.#ledger.ignore(found.error.code, author);
    const { word, by, id, embargo, seal } = found.value;
    yield shareWork * (word.says.kind === "shown" ? 1 : configuration.members.length);
    if (!isWordTrue(word, { by, to: configuration })) {
      this.#keep(id, { ...seal, liars: new Set([...seal.liars, word.number]) });
      // Its word is the evidence, which the writers order.
      return void this.#ledger.events.push({ type: "false-share", word });
    }
    if (word.says.kind === "dealt") return this.#deal(found.value, word.says.shares);
    const shown = new Map([...seal.shown, [word.number, word.says.value]]);
    if (shown.size < seal.holders.needs) return this.#keep(id, { ...seal, shown });
    this.#open([id, embargo], { ...seal, shown });
  }

  /** Takes shares for the writers of this epoch. Once enough holders dealt theirs, these writers hold the key. */
  #deal({ word, id, embargo, seal }: PendingShare, shares: Seal["shares"]): void {
    const { configuration } = this.#config;
    const { epoch } = configuration;
    const recipients = word.keys?.recipients;
    const dealt = new Map([...resharedIn(seal, epoch, recipients), [word.number, shares]]);
    if (dealt.size < seal.holders.needs)
      return this.#keep(id, { ...seal, to: epoch, dealt, nextRecipients: recipients });
    const now = { shares: joinDealt(dealt), holders: holdersOf(configuration), recipients };
    const none = { liars: new Set<number>(), shown: new Map(), to: 0, dealt: new Map() };
    this.#keep(id, { ...seal, ...none, ...now, nextRecipients: undefined });
    this.#set(id, { ...embargo, epoch });
  }

  #open([id, embargo]: readonly [Digest, Embargo], seal: Seal): void {
    const key = keyFrom(new Map([...seal.shown].slice(0, seal.holders.needs)));
    this.#keep(id, { ...seal, key });
    if (!openedUpdates(key, seal.body).ok) return this.#blame([id, embargo], seal);
    this.#set(id, { ...embargo, phase: "open" });
    const updates = openedUpdateIds(key, seal.body);
    const content = { tree: embargo.tree, trees: this.#ledger.state.trees, updates };
    this.#ledger.events.push({ type: "unsealed", ...content, key: contentKeyOf(key) });
  }

  /** Records that a publisher sealed something else than updates. Nothing of it is published. */
  #blame([id, embargo]: readonly [Digest, Embargo], { changes }: Seal): void {
    const { tree, publisher } = embargo;
    this.#set(id, { ...embargo, phase: "void" });
    const nothing = { height: Height(0), conflicts: [], source: "" };
    const about = { id, publisher, tree, changes, outcome: "malformed" } as const;
    this.#ledger.append({ kind: "update", ...about, ...nothing });
  }

  /** Declares an embargo void because of what it released. */
  spoiled(id: Digest): void {
    const embargo = this.#ledger.state.embargoes.get(id);
    if (embargo !== undefined) this.#blame([id, embargo], this.#sealOf(id));
  }

  /** Remembers the update that was released last; `undefined` if all are. */
  release(id: Digest, awaited: Digest | undefined): void {
    const embargo = this.#ledger.state.embargoes.get(id);
    assert(embargo?.phase === "open", "only an open embargo releases updates");
    this.#set(id, { ...embargo, awaited, phase: awaited === undefined ? "over" : "open" });
  }

  /** The embargoes that release something now, because what they released before is no longer pending. */
  *open(isPending: (update: Digest) => boolean): Generator<Released> {
    for (const [embargo, { phase, awaited }] of this.#ledger.state.embargoes) {
      if (phase !== "open" || (awaited !== undefined && isPending(awaited))) continue;
      const { key, body, approvedBy } = this.#sealOf(embargo);
      const updates = key === undefined ? undefined : openedUpdates(key, body);
      if (updates?.ok === true) yield { embargo, updates: updates.value, approvedBy };
    }
  }
}

/** The reshared shares for these writers. Shares can be combined only if they are encrypted to the same keys. */
export function resharedIn(
  { to, dealt, nextRecipients }: Seal,
  epoch: number,
  recipients: readonly PublicKey[] | undefined,
): Seal["dealt"] {
  const isSame = recipients === undefined || areSameRecipients(recipients, nextRecipients);
  return to === epoch && isSame ? dealt : new Map();
}

/** What a word about a share concerns, and the key that signed it. */
interface PendingShare {
  readonly word: SignedWord;
  readonly by: PublicKey;
  readonly id: Digest;
  readonly embargo: Embargo;
  readonly seal: Seal;
}

/** Finds what a word is about, and refuses it cheaply if it changes nothing, or if its holder did not sign it. */
export function pendingShare(
  word: SignedWord,
  at: {
    readonly state: Around["state"];
    readonly get: MirrorView["get"];
  } & Pick<MirrorConfig, "configuration" | "verifier" | "group">,
): Result<PendingShare> {
  const { state, get, configuration, verifier, group } = at;
  const found = [...state.embargoes].find(([, { about }]) => about === word.about);
  const stored = found && get(stateKeys.seal(found[0]));
  if (found === undefined || stored === undefined)
    return fail("NOT_PENDING", "the share is of no embargo that waits");
  const [id, embargo] = found;
  const seal = decodeSeal(stored);
  const why = uselessness(word, { embargo, seal, configuration, state });
  if (why !== undefined) return fail(why, "the word about a share changes nothing");
  const by = seal.holders.keys[word.number - 1];
  assert(by !== undefined, "every share has a holder");
  if (!isWordSigned(word, { by, verifier, group }))
    return fail("BAD_SIGNATURE", "the word about a share is not signed by its holder");
  return ok({ word, by, id, embargo, seal });
}

/** What a word is compared with. */
interface Around extends Pick<PendingShare, "embargo" | "seal"> {
  readonly configuration: EpochConfiguration;
  readonly state: Pick<MirrorState, "embargoes" | "protocol" | "shareKeys">;
}

/** Why a word about a share changes nothing. */
function uselessness(word: SignedWord, around: Around): string | undefined {
  const { epoch, number, says, keys } = word;
  const { embargo, seal, state } = around;
  // Released hosts cannot decode it.
  if (keys !== undefined && !hasRule("shareKeys", state)) return "MALFORMED_SHAPE";
  if (epoch !== embargo.epoch || !isOwnShare(word, seal)) return "OTHER_SHARE";
  if (seal.liars.has(number)) return "KNOWN_LIAR";
  if (!isClosed(embargo)) return "NOT_PENDING";
  if (says.kind === "shown" && embargo.phase !== "due") return "TOO_EARLY";
  if (says.kind === "shown") return seal.shown.has(number) ? "KNOWN_SHARE" : undefined;
  return uselessDeal(word, says, around);
}

/** Whether a message names its sender's share, and the key to which that is encrypted. */
function isOwnShare(
  { number, share, keys }: SignedWord,
  { shares, holders, recipients }: Seal,
): boolean {
  const own = shares[number - 1];
  const key = (recipients ?? holders.keys)[number - 1];
  const named = keys?.own ?? holders.keys[number - 1];
  return own !== undefined && isSameShare(own, share) && named === key;
}

function uselessDeal(
  { number, keys }: SignedWord,
  to: { readonly epoch: number; readonly configuration: Digest },
  { embargo, seal, configuration, state }: Around,
): string | undefined {
  const { epoch } = configuration;
  const isMeant = to.epoch === epoch && to.configuration === configurationDigest(configuration);
  if (!isMeant || epoch <= embargo.epoch) return "OTHER_EPOCH";
  const announced = recipientsIn({ shareKeys: state.shareKeys, configuration }, "embargo");
  if (hasRule("shareKeys", state) && !areSameRecipients(keys?.recipients, announced))
    return "OTHER_SHARE";
  return resharedIn(seal, epoch, announced).has(number) ? "KNOWN_SHARE" : undefined;
}
