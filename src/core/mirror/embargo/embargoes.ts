import {
  assert,
  bigEndian,
  type Digest,
  Height,
  hasRule,
  limits,
  type PublicKey,
  readBigEndian,
  type Steps,
} from "../../base/index.ts";
import { combineResharings, reconstructKey } from "../../secret/index.ts";
import type { MirrorConfig, MirrorView, OrderedMessage } from "../execution.ts";
import { recordShareFault } from "../governance/share-faults.ts";
import { stateKeys } from "../keys.ts";
import type { OutcomeCode } from "../leaves.ts";
import type { Ledger } from "../ledger.ts";
import type { MirrorState } from "../state.ts";
import type { ChangeList } from "../tree/changes.ts";
import { releasedTreeName } from "../tree/path.ts";
import { mayWrite } from "../update/policy.ts";
import type { SignedUpdate, UpdateRecord } from "../update/update.ts";
import { embargoRefusal, embargoTerms, findEmbargo, isDealingValid } from "./embargo-rules.ts";
import { decodeSeal, type Embargo, encodeSeal, type Seal } from "./embargo-state.ts";
import {
  decryptUpdates,
  deriveContentKey,
  type EmbargoTerms,
  embargoContext,
  embargoHolders,
  isReleased,
  releasedUpdates,
} from "./embargo-terms.ts";
import { type CheckedShareMessage, checkShareMessage, resharingsTo } from "./share-checks.ts";
import { isShareProofValid, readShareMessage } from "./share-message.ts";

/** The decrypted updates of an ended embargo, and the publishers that signed it. */
export interface DecryptedEmbargo {
  readonly embargo: Digest;
  readonly updates: readonly Uint8Array[];
  readonly approvedBy: Seal["approvedBy"];
}

/** Work of verifying one share, in the units of `Steps`. */
const shareWork = 50;

/**
 * The life cycle of embargoes, on the ledger of one batch: creation, resharing of the key to each new committee, and
 * decryption once the embargo has ended and a threshold of shares is revealed.
 */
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

  #setSeal(id: Digest, seal: Seal | undefined): void {
    this.#ledger.writeSharing(stateKeys.seal(id), seal && encodeSeal(seal));
  }

  #readSeal(id: Digest): Seal {
    const stored = this.#ledger.get(stateKeys.seal(id));
    assert(stored !== undefined, "every embargo has a seal");
    return decodeSeal(stored);
  }

  /**
   * Returns the reason why an update's embargo terms prevent its publication, or `undefined`. The ledger has the pending
   * updates from before the batch, so the caller passes the current ones.
   */
  *refusal(
    { id, record }: SignedUpdate,
    pending: MirrorState["pending"],
  ): Steps<OutcomeCode | undefined> {
    if (record.embargo === undefined || isReleased(record)) return undefined;
    yield shareWork * this.#config.configuration.members.length;
    const waiting = pending.get(id);
    // The last builder's approval moves `acceptedMs`, and may rightly come after the embargo's end.
    const acceptedMs = waiting && waiting.approvedBy.size > 1 ? 0 : waiting?.acceptedMs;
    const refusal = embargoRefusal(
      record,
      { ...this.#ledger.state, pending, acceptedMs },
      this.#config,
    );
    return refusal ?? (isDealingValid(record, this.#config) ? undefined : "malformed");
  }

  /**
   * Returns the reason why an update's change list may not begin or end an embargo, or `undefined`. An earlier attempt
   * to seal a release may arrive at any time, and would publish it after its publisher has withdrawn a later one.
   */
  listRefusal(record: UpdateRecord, { baseHeight, stage }: ChangeList): OutcomeCode | undefined {
    if (record.embargo === undefined || !hasRule("exclusiveEmbargoes", this.#ledger.state))
      return undefined;
    // A switch may exceed the budget of every commit, and a released update is retried until it fits.
    if (isReleased(record)) return stage === undefined ? undefined : "refused";
    if (embargoTerms(record)?.sealed === undefined) return undefined;
    const target = releasedTreeName(record.tree);
    for (const { tree, phase } of this.#ledger.state.embargoes.values())
      if (phase !== "void" && releasedTreeName(tree) === target) return "refused";
    const last = this.#ledger.get(stateKeys.lastEmbargo(target));
    return last !== undefined && readBigEndian(last) > baseHeight ? "refused" : undefined;
  }

  /** The released updates that have not finished. They take no pending capacity, and they never expire. */
  get releasedUpdates(): ReadonlySet<Digest> {
    const { embargoes } = this.#ledger.state;
    return new Set([...embargoes.values()].flatMap(({ releasedUpdate }) => releasedUpdate ?? []));
  }

  /**
   * Creates or reschedules the embargo of a published update. If the update removed the sealed tree, deletes the
   * embargo and returns the update that it released last.
   */
  onPublished(
    { id, record }: SignedUpdate,
    { approvedBy, treeExists }: { readonly approvedBy: Iterable<PublicKey>; treeExists: boolean },
  ): Digest | undefined {
    const existing = findEmbargo(this.#ledger.state, record.tree);
    if (existing !== undefined && !treeExists) {
      if (!isReleased(record)) this.#voidEarlierAttempts(record.tree);
      this.#setSeal(existing[0], undefined);
      this.#set(existing[0], undefined);
      return existing[1].releasedUpdate;
    }
    const terms = embargoTerms(record);
    if (terms !== undefined && treeExists) this.#begin({ id, record }, terms, approvedBy);
    return undefined;
  }

  #voidEarlierAttempts(sealedTree: string): void {
    const { state, writes } = this.#ledger;
    if (hasRule("exclusiveEmbargoes", state))
      writes.set(stateKeys.lastEmbargo(releasedTreeName(sealedTree)), bigEndian(state.height, 6));
  }

  #begin(
    { id, record }: Pick<SignedUpdate, "id" | "record">,
    { untilMs, sealed }: EmbargoTerms,
    approvedBy: Iterable<PublicKey>,
  ): void {
    const { tree, publisher, changes } = record;
    const existing = findEmbargo(this.#ledger.state, tree);
    if (existing !== undefined) return this.#set(existing[0], { ...existing[1], untilMs });
    if (sealed === undefined) return;
    this.#voidEarlierAttempts(tree);
    const { epoch, body, dealing, recipients } = sealed;
    this.#setSeal(id, {
      body,
      changes: changes.digest,
      approvedBy: [...approvedBy],
      holders: embargoHolders(this.#config.configuration),
      shares: dealing.shares,
      faulty: new Set(),
      revealed: new Map(),
      nextEpoch: 0,
      resharings: new Map(),
      recipients,
      key: undefined,
    });
    const context = embargoContext(record, { untilMs, ...sealed });
    const shares = { epoch, context, releasedUpdate: undefined };
    this.#set(id, { tree, publisher, untilMs, phase: "sealed", ...shares });
  }

  /**
   * Marks the embargoes whose time has come as `due`, so that the writers reveal their shares. An embargo stays sealed
   * while its publisher has no permission for the tree.
   */
  markDue(): void {
    const { embargoes, tsMs, policy } = this.#ledger.state;
    for (const [id, embargo] of embargoes) {
      const hasEnded = embargo.phase === "sealed" && embargo.untilMs <= tsMs;
      if (hasEnded && mayWrite(policy, embargo, tsMs)) this.#set(id, { ...embargo, phase: "due" });
    }
  }

  /** Executes a message in which a holder reveals or reshares its share. */
  *onShare({ bytes, author }: OrderedMessage): Steps<void> {
    const decoded = readShareMessage(bytes);
    const { configuration } = this.#config;
    const get = (key: string): Uint8Array | undefined => this.#ledger.get(key);
    const context = { ...this.#config, state: this.#ledger.state, get };
    const checked = decoded.ok ? checkShareMessage(decoded.value, context) : decoded;
    if (!checked.ok) return this.#ledger.ignore(checked.error.code, author);
    const { message, holderKey, id, embargo, seal } = checked.value;
    yield shareWork * (message.body.kind === "shown" ? 1 : configuration.members.length);
    if (!isShareProofValid(message, { holderKey, to: configuration }))
      return this.#onFalseShare(checked.value);
    if (message.body.kind === "dealt") return this.#onResharing(checked.value, message.body.shares);
    const revealed = new Map([...seal.revealed, [message.index, message.body.value]]);
    if (revealed.size < seal.holders.threshold) return this.#setSeal(id, { ...seal, revealed });
    this.#decrypt([id, embargo], { ...seal, revealed });
  }

  #onFalseShare({ message, id, embargo, seal }: CheckedShareMessage): void {
    if (seal.faulty.has(message.index)) return;
    this.#setSeal(id, { ...seal, faulty: new Set([...seal.faulty, message.index]) });
    if (!hasRule("containedShareFaults", this.#ledger.state))
      return void this.#ledger.events.push({ type: "false-share", message });
    recordShareFault(this.#ledger, this.#config, {
      fault: { kind: "false-share", message },
      offender: message,
      secret: { kind: "embargo", name: embargo.tree },
    });
  }

  /**
   * Records one resharing to this epoch's writers. With a threshold of resharings, these writers become the holders.
   */
  #onResharing({ message, id, embargo, seal }: CheckedShareMessage, shares: Seal["shares"]): void {
    const { configuration } = this.#config;
    const { epoch } = configuration;
    const recipients = message.keys?.recipients;
    const resharings = new Map([...resharingsTo(seal, epoch, recipients), [message.index, shares]]);
    if (resharings.size < seal.holders.threshold)
      return this.#setSeal(id, {
        ...seal,
        nextEpoch: epoch,
        resharings,
        nextRecipients: recipients,
      });
    const reshared = {
      shares: combineResharings(resharings),
      holders: embargoHolders(configuration),
      recipients,
    };
    const cleared = {
      faulty: new Set<number>(),
      revealed: new Map(),
      nextEpoch: 0,
      resharings: new Map(),
    };
    this.#setSeal(id, { ...seal, ...cleared, ...reshared, nextRecipients: undefined });
    this.#set(id, { ...embargo, epoch });
  }

  /** Reconstructs the key from the revealed shares, and decrypts the embargo. */
  #decrypt([id, embargo]: readonly [Digest, Embargo], seal: Seal): void {
    const key = reconstructKey(new Map([...seal.revealed].slice(0, seal.holders.threshold)));
    this.#setSeal(id, { ...seal, key });
    if (!decryptUpdates(key, seal.body).ok) return this.#markVoid([id, embargo], seal);
    this.#set(id, { ...embargo, phase: "open" });
    const updates = releasedUpdates(embargo, key, seal.body);
    const content = { tree: embargo.tree, trees: this.#ledger.state.trees, updates };
    this.#ledger.events.push({ type: "unsealed", ...content, key: deriveContentKey(key) });
  }

  /** Logs that the decrypted data is not a valid release. Nothing more of it is published. */
  #markVoid([id, embargo]: readonly [Digest, Embargo], { changes }: Seal): void {
    const { tree, publisher } = embargo;
    this.#set(id, { ...embargo, phase: "void" });
    const noEffect = { height: Height(0), conflicts: [], source: "" };
    const leaf = { id, publisher, tree, changes, outcome: "malformed" } as const;
    this.#ledger.append({ kind: "update", ...leaf, ...noEffect });
  }

  /** Voids an embargo because it contains an update that it may not release. */
  invalidate(id: Digest): void {
    const embargo = this.#ledger.state.embargoes.get(id);
    if (embargo !== undefined) this.#markVoid([id, embargo], this.#readSeal(id));
  }

  /** Records the most recently released update; `undefined` once all have finished. */
  recordRelease(id: Digest, releasedUpdate: Digest | undefined): void {
    const embargo = this.#ledger.state.embargoes.get(id);
    assert(embargo?.phase === "open", "only an open embargo releases updates");
    this.#set(id, {
      ...embargo,
      releasedUpdate,
      phase: releasedUpdate === undefined ? "over" : "open",
    });
  }

  /** Yields the decrypted embargoes that can release an update now, because their previous one is no longer pending. */
  *releasable(isPending: (update: Digest) => boolean): Generator<DecryptedEmbargo> {
    for (const [embargo, { phase, releasedUpdate }] of this.#ledger.state.embargoes) {
      if (phase !== "open" || (releasedUpdate !== undefined && isPending(releasedUpdate))) continue;
      const { key, body, approvedBy } = this.#readSeal(embargo);
      const updates = key === undefined ? undefined : decryptUpdates(key, body);
      if (updates?.ok === true) yield { embargo, updates: updates.value, approvedBy };
    }
  }
}

/** The content key and the encoded updates of a stored embargo; `undefined` while it is encrypted. */
export function readOpenedEmbargo(
  [id, embargo]: readonly [Digest, Embargo],
  store: Pick<MirrorView, "get">,
): { readonly key: Uint8Array; readonly updates: readonly Uint8Array[] } | undefined {
  const stored = store.get(stateKeys.seal(id));
  const seal = stored && decodeSeal(stored);
  return (
    seal?.key && {
      key: deriveContentKey(seal.key),
      updates: releasedUpdates(embargo, seal.key, seal.body),
    }
  );
}
