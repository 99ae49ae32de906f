import { randomBytes } from "node:crypto";
import { type Digest, hasRule, limits, type PublicKey } from "../../../core/base/index.ts";
import { lineageOf, type Network } from "../../../core/committee/index.ts";
import {
  announcedRecipients,
  announceShareKeys,
  decodeSeal,
  type Embargo,
  encodeTimeUp,
  hasShare,
  type MirrorState,
  mayWrite,
  messageKinds,
  missingApprovals,
  RegistryWait,
  resharingsTo,
  signResharing,
  signReveal,
  stateKeys,
} from "../../../core/mirror/index.ts";
import type { LoadedKey } from "../../../io/files/index.ts";
import type { StateStore } from "../../../io/ports/index.ts";
import type { Notifier } from "../../shared/async/index.ts";
import { RecentActions, type Service } from "../../shared/async/index.ts";
import {
  areSharingsCertified,
  eraseUnneededKeys,
  findBlockKey,
  hasCertified,
  MessageRelay,
  OrderClock,
} from "../committee/index.ts";
import type { Role } from "../loop/index.ts";
import type { Heads } from "../sync/index.ts";
import type { Log } from "../telemetry/index.ts";
import { isReleaseReady, isSameForReleases } from "./release-retry.ts";
import { shareChannel } from "./share-service.ts";

/** Interval at which a message is resubmitted until it is ordered, and the longest polling interval; milliseconds. */
const resubmitMs = 2000;
const pollMaxMs = 60_000;
/** Messages that are remembered for `resubmitMs`. */
const recentMax = 1024;

interface ShareKeeperDeps {
  readonly network: Network;
  /** The same group in the newest epoch that this host knows. */
  readonly newest: Network;
  readonly role: Role;
  readonly store: { readonly state: StateStore };
  readonly notifier: Notifier;
  readonly heads: Pick<Heads, "newest">;
  readonly nodeKey: LoadedKey;
  readonly keysDirectory: string;
  readonly clock: { nowMs(): number };
  readonly log: Log;
}

/**
 * Manages this host's shares of embargo keys (PVSS). It reshares them to the writers of each new epoch, and reveals
 * them once order time reaches the end of the embargo. A host that has left the committee still does both, and forwards
 * its messages to the current writers.
 */
export class ShareKeeper implements Service {
  readonly #deps: ShareKeeperDeps;
  readonly #clock: OrderClock;
  readonly #recent = new RecentActions(resubmitMs, recentMax);
  readonly #relay: MessageRelay;
  /** The state in which this host last ordered a batch for a release. */
  #retriedIn: MirrorState | undefined;
  /** Whether the last poll found a message that is not ordered yet. */
  #hasPendingMessage = false;
  readonly #registry = new RegistryWait();

  constructor(deps: ShareKeeperDeps) {
    this.#deps = deps;
    this.#relay = new MessageRelay(deps, shareChannel);
    this.#clock = new OrderClock(deps.role.state.tsMs);
  }

  start(signal: AbortSignal): void {
    void this.#run(signal);
  }

  async #run(signal: AbortSignal): Promise<void> {
    const { notifier, role } = this.#deps;
    while (!signal.aborted && !notifier.isClosed) {
      const { embargoes, thresholdKeys, shareKeys } = role.state;
      await this.#poll(signal);
      const hasChanged = (): boolean => {
        // The clock must observe each advance of order time.
        this.#clock.read(role.state.tsMs);
        const { state } = role;
        const areKeysSame = state.thresholdKeys === thresholdKeys && state.shareKeys === shareKeys;
        return !areKeysSame || state.embargoes !== embargoes;
      };
      await notifier.pauseUntil(hasChanged, { ms: this.#pollDelayMs(), signal });
    }
  }

  /** Returns the delay until the next poll, milliseconds. */
  #pollDelayMs(): number {
    const { embargoes, policy, tsMs } = this.#deps.role.state;
    const nowMs = this.#clock.read(tsMs);
    const delays = [...embargoes.values()].map((embargo) => {
      if (embargo.phase === "open" || embargo.phase === "due") return resubmitMs / 2;
      // An embargo does not end while its publisher lacks the right to the tree. Restoring the right changes the
      // embargo, which wakes this loop.
      const isClosed = embargo.phase === "sealed" && mayWrite(policy, embargo, tsMs);
      return isClosed ? Math.max(resubmitMs / 10, embargo.untilMs - nowMs) : pollMaxMs;
    });
    return Math.min(this.#hasPendingMessage ? resubmitMs / 2 : pollMaxMs, ...delays);
  }

  async #poll(signal: AbortSignal): Promise<void> {
    const { network, newest, role, log } = this.#deps;
    // Anything left open in an earlier epoch was settled in a later one.
    if (network !== newest) return;
    this.#hasPendingMessage = false;
    this.#orderBatchIfDue();
    for (const [id, embargo] of role.state.embargoes) {
      await this.#pollEmbargo([id, embargo], signal).catch((error: unknown) =>
        log.error(
          { embargo: id, reason: String(error) },
          "cannot submit this host's share messages for an embargo",
        ),
      );
    }
    await this.#announceKeys().catch((error: unknown) =>
      log.error({ reason: String(error) }, "cannot announce the share keys"),
    );
    await this.#eraseIfDue().catch((error: unknown) =>
      log.error({ reason: String(error) }, "cannot erase old keys"),
    );
  }

  /** Announces the keys to which this writer's shares are encrypted, once for each block key. */
  async #announceKeys(): Promise<void> {
    const { network, role, nodeKey, keysDirectory } = this.#deps;
    const blockKey = network.writers.find(
      (writer) => writer.nodeKey === nodeKey.publicKey,
    )?.blockKey;
    if (blockKey === undefined || !hasRule("shareKeys", role.state)) return;
    if (role.state.shareKeys.has(blockKey)) return;
    this.#hasPendingMessage = true;
    if (this.#recent.begin("announce") !== "new") return;
    const key = await findBlockKey(keysDirectory, [blockKey]);
    if (key !== undefined)
      this.#relay.submitLocally(
        "announce",
        messageKinds.shareKeys,
        announceShareKeys(key, network.group),
      );
  }

  /** Erases old keys and saved shares that a resharing no longer needs, also after this host has left the committee. */
  async #eraseIfDue(): Promise<void> {
    const { network, nodeKey } = this.#deps;
    const isMember = ({ writers }: Network): boolean =>
      writers.some((writer) => writer.nodeKey === nodeKey.publicKey);
    // The previous committee is needed until this one has certified a checkpoint.
    if (isMember(network) && !hasCertified(network, this.#deps.heads)) return;
    if (!lineageOf(network).some(isMember)) return;
    // Certifying a checkpoint does not change the state, so this loop must poll for it.
    this.#hasPendingMessage ||= !areSharingsCertified(this.#deps);
    await eraseUnneededKeys(this.#deps);
  }

  async #pollEmbargo(
    [id, embargo]: readonly [Digest, Embargo],
    signal: AbortSignal,
  ): Promise<void> {
    const { network, keysDirectory, store } = this.#deps;
    const { phase, epoch, context } = embargo;
    if (phase !== "sealed" && phase !== "due") return;
    const stored = store.state.get(stateKeys.seal(id));
    const seal = stored && decodeSeal(stored);
    const key = seal && (await findBlockKey(keysDirectory, seal.holders.keys));
    if (seal === undefined || key === undefined) return;
    const shareIndex = 1 + seal.holders.keys.indexOf(key.publicKey);
    const share = seal.shares[shareIndex - 1];
    if (share === undefined || !hasShare(seal, shareIndex)) return;
    const hasShareKey = seal.recipients !== undefined;
    const ownShare = {
      group: network.group,
      context,
      epoch,
      index: shareIndex,
      share,
      hasShareKey,
      labelsProofs: hasRule("labelledProofs", this.#deps.role.state),
    };
    if (
      hasEnded(embargo, this.#deps.clock.nowMs()) &&
      !seal.revealed.has(shareIndex) &&
      this.#mayAppear(embargo, seal.approvedBy)
    )
      await this.#send(`show ${id} ${epoch}`, () => signReveal(ownShare, key, randomBytes), signal);
    const target = this.#resharingTarget(embargo);
    if (!target || resharingsTo(seal, network.epoch, target.recipients).has(shareIndex)) return;
    const name = `deal ${id} ${network.epoch} ${target.recipients}`;
    await this.#send(name, () => signResharing(ownShare, key, target), signal);
  }

  /** A release that has to wait for a grant stays encrypted. */
  #mayAppear(embargo: Embargo, approvers: readonly PublicKey[]): boolean {
    const { state } = this.#deps.role;
    const signatures = { publisher: embargo.publisher, approvedBy: new Set(approvers) };
    return (
      mayWrite(state.policy, embargo, state.tsMs) &&
      missingApprovals(state.policy, signatures, state) === 0
    );
  }

  /**
   * The recipients of a resharing; `undefined` if the current writers have the shares already, or must announce their
   * share keys first.
   */
  #resharingTarget({ epoch }: Embargo): Parameters<typeof signResharing>[2] | undefined {
    const { state } = this.#deps.role;
    const { configuration } = this.#deps.network;
    if (epoch === configuration.epoch) return undefined;
    if (!hasRule("shareKeys", state)) return { to: configuration, random: randomBytes };
    const recipients = announcedRecipients(
      { shareKeys: state.shareKeys, configuration },
      "embargo",
    );
    const isWaiting = this.#registry.isWaiting({ state, configuration }, performance.now());
    this.#hasPendingMessage ||= isWaiting;
    return recipients && !isWaiting
      ? { to: configuration, recipients, random: randomBytes }
      : undefined;
  }

  /**
   * Orders a message if an embargo needs only another batch: order time stands still in an idle network, and a release
   * that found no capacity in its batch waits for the next one. A release that is stuck gets one attempt.
   */
  #orderBatchIfDue(): void {
    const { network, role } = this.#deps;
    const { state } = role;
    const nowMs = this.#clock.read(state.tsMs);
    const embargoes = [...state.embargoes.values()];
    const hasExpired = embargoes.some(
      (embargo) =>
        embargo.phase === "sealed" &&
        embargo.untilMs <= nowMs &&
        mayWrite(state.policy, embargo, state.tsMs),
    );
    const needsRetry =
      embargoes.some((embargo) => isReleaseReady(embargo, state, network.quorum)) &&
      (this.#retriedIn === undefined || !isSameForReleases(this.#retriedIn, state));
    if (!hasExpired && !needsRetry) return;
    const name = `time ${embargoes.filter(({ untilMs }) => untilMs <= nowMs).length}`;
    if (this.#recent.begin(name) !== "new") return;
    if (this.#relay.submitLocally("time", messageKinds.timeUp, encodeTimeUp(network.epoch)))
      this.#retriedIn = state;
  }

  /** Creates a share message and relays it, unless that was done within `resubmitMs`. */
  async #send(name: string, createMessage: () => Uint8Array, signal: AbortSignal): Promise<void> {
    this.#hasPendingMessage = true;
    if (this.#recent.begin(name) === "new") await this.#relay.submit(name, createMessage(), signal);
  }
}

/** This host's clock must agree: a refounding sets order time to the administrators' clock, which may be wrong. */
function hasEnded({ phase, untilMs }: Embargo, nowMs: number): boolean {
  return phase === "due" && untilMs <= nowMs + limits.clockAheadMs;
}
