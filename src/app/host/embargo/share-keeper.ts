import { randomBytes } from "node:crypto";
import { type Digest, hasRule } from "../../../core/base/index.ts";
import { lineageOf, type Network } from "../../../core/committee/index.ts";
import {
  announceShareKeys,
  decodeSeal,
  type Embargo,
  encodeTimeUp,
  hasShare,
  type MirrorState,
  mayWrite,
  messageKinds,
  RegistryWait,
  recipientsIn,
  resharedIn,
  signDealt,
  signShown,
  stateKeys,
} from "../../../core/mirror/index.ts";
import type { LoadedKey } from "../../../io/files/index.ts";
import type { StateStore } from "../../../io/ports/index.ts";
import type { Signal } from "../../shared/async/index.ts";
import { RecentActions, type Service } from "../../shared/async/index.ts";
import {
  blockKeyAmong,
  eraseUnneededKeys,
  hasCertified,
  MessageRelay,
  OrderClock,
} from "../committee/index.ts";
import type { Role } from "../loop/index.ts";
import type { Heads } from "../sync/index.ts";
import type { Log } from "../telemetry/index.ts";
import { isReleaseReady, isSameForReleases } from "./release-retry.ts";
import { shareChannel } from "./share-service.ts";

/** Interval at which a word is said again until it is ordered, and longest pause, milliseconds. */
const [againMs, longestMs] = [2000, 60_000];
/** Words that are remembered for that long. */
const saidMax = 1024;

interface KeeperParts {
  readonly network: Network;
  /** The same group in the newest epoch that this host knows. */
  readonly newest: Network;
  readonly role: Role;
  readonly store: { readonly state: StateStore };
  readonly news: Signal;
  readonly heads: Pick<Heads, "newest">;
  readonly nodeKey: LoadedKey;
  readonly keysDirectory: string;
  readonly log: Log;
}

/**
 * Keeps this host's shares in the keys of embargoes: deals them to the writers of the next epoch, and shows them once the
 * order's time has come. A host that left the committee still does so, through its successors.
 */
export class ShareKeeper implements Service {
  readonly #of: KeeperParts;
  readonly #clock: OrderClock;
  readonly #said = new RecentActions(againMs, saidMax);
  readonly #relay: MessageRelay;
  /** The state in which this host last ordered a batch for a release. */
  #retriedIn: MirrorState | undefined;
  /** Whether the last look found a word that is not ordered yet. */
  #hasToSay = false;
  readonly #registry = new RegistryWait();

  constructor(of: KeeperParts) {
    this.#of = of;
    this.#relay = new MessageRelay(of, shareChannel);
    this.#clock = new OrderClock(of.role.state.tsMs);
  }

  start(signal: AbortSignal): void {
    void this.#run(signal);
  }

  async #run(signal: AbortSignal): Promise<void> {
    const { news, role } = this.#of;
    while (!signal.aborted && !news.isClosed) {
      const { embargoes, jointKeys, shareKeys } = role.state;
      await this.#look(signal);
      const isNews = (): boolean => {
        // The clock must see when the order goes on.
        this.#clock.read(role.state.tsMs);
        const { state } = role;
        const areKeysSame = state.jointKeys === jointKeys && state.shareKeys === shareKeys;
        return !areKeysSame || state.embargoes !== embargoes;
      };
      await news.until(isNews, { ms: this.#pauseMs(), signal });
    }
  }

  /** Time until something is due. */
  #pauseMs(): number {
    const { embargoes, policy, tsMs } = this.#of.role.state;
    const nowMs = this.#clock.read(tsMs);
    const pauses = [...embargoes.values()].map((embargo) => {
      if (embargo.phase === "open") return againMs / 2;
      // Without the right, its time does not count. When the right returns, the embargo changes.
      const isClosed = embargo.phase === "sealed" && mayWrite(policy, embargo, tsMs);
      return isClosed ? Math.max(againMs / 10, embargo.untilMs - nowMs) : longestMs;
    });
    return Math.min(this.#hasToSay ? againMs / 2 : longestMs, ...pauses);
  }

  async #look(signal: AbortSignal): Promise<void> {
    const { network, newest, role, log } = this.#of;
    // What an earlier epoch left open was settled in a later one.
    if (network !== newest) return;
    this.#hasToSay = false;
    this.#orderBatchIfDue();
    for (const [id, embargo] of role.state.embargoes) {
      await this.#lookAt([id, embargo], signal).catch((error: unknown) =>
        log.error(
          { embargo: id, reason: String(error) },
          "cannot say what is due about an embargo",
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
    const { network, role, nodeKey, keysDirectory } = this.#of;
    const blockKey = network.writers.find((one) => one.nodeKey === nodeKey.publicKey)?.blockKey;
    if (blockKey === undefined || !hasRule("shareKeys", role.state)) return;
    if (role.state.shareKeys.has(blockKey)) return;
    this.#hasToSay = true;
    if (this.#said.begin("announce") !== "new") return;
    const key = await blockKeyAmong(keysDirectory, [blockKey]);
    if (key !== undefined)
      this.#relay.submitLocally(
        "announce",
        messageKinds.shareKeys,
        announceShareKeys(key, network.group),
      );
  }

  /** Erases old keys and saved shares that a resharing no longer needs, also after this host has left the committee. */
  async #eraseIfDue(): Promise<void> {
    const { network, nodeKey } = this.#of;
    const isMember = ({ writers }: Network): boolean =>
      writers.some((one) => one.nodeKey === nodeKey.publicKey);
    // The previous committee is needed until this one has certified a checkpoint.
    if (isMember(network) && !hasCertified(network, this.#of.heads)) return;
    if (!lineageOf(network).some(isMember)) return;
    await eraseUnneededKeys(this.#of);
  }

  async #lookAt([id, embargo]: readonly [Digest, Embargo], signal: AbortSignal): Promise<void> {
    const { network, keysDirectory, store } = this.#of;
    const { phase, epoch, about } = embargo;
    if (phase !== "sealed" && phase !== "due") return;
    const stored = store.state.get(stateKeys.seal(id));
    const seal = stored && decodeSeal(stored);
    const key = seal && (await blockKeyAmong(keysDirectory, seal.holders.keys));
    if (seal === undefined || key === undefined) return;
    const number = 1 + seal.holders.keys.indexOf(key.publicKey);
    const share = seal.shares[number - 1];
    // Execution ignores a convicted shareholder, however often it submits.
    if (share === undefined || seal.liars.has(number) || !hasShare(seal, number)) return;
    const hasShareKey = seal.recipients !== undefined;
    const own = { group: network.group, about, epoch, number, share, hasShareKey };
    if (phase === "due" && !seal.shown.has(number))
      await this.#say(`show ${id} ${epoch}`, () => signShown(own, key, randomBytes), signal);
    const successors = this.#successors(embargo);
    if (!successors || resharedIn(seal, network.epoch, successors.recipients).has(number)) return;
    const name = `deal ${id} ${network.epoch} ${successors.recipients}`;
    await this.#say(name, () => signDealt(own, key, successors), signal);
  }

  /** To whom shares are reshared; `undefined` if the present writers have them, or must announce keys first. */
  #successors({ epoch }: Embargo): Parameters<typeof signDealt>[2] | undefined {
    const { state } = this.#of.role;
    const { configuration } = this.#of.network;
    if (epoch === configuration.epoch) return undefined;
    if (!hasRule("shareKeys", state)) return { to: configuration, random: randomBytes };
    const recipients = recipientsIn({ shareKeys: state.shareKeys, configuration }, "embargo");
    const isWaiting = this.#registry.isWaiting({ state, configuration }, performance.now());
    this.#hasToSay ||= isWaiting;
    return recipients && !isWaiting
      ? { to: configuration, recipients, random: randomBytes }
      : undefined;
  }

  /**
   * Orders a message if an embargo needs only another batch: the order's clock stands still in an idle network, and a
   * release that found no capacity in its batch waits for the next one. A release that is stuck gets one attempt.
   */
  #orderBatchIfDue(): void {
    const { network, role } = this.#of;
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
    if (this.#said.begin(name) !== "new") return;
    if (this.#relay.submitLocally("time", messageKinds.timeUp, encodeTimeUp(network.epoch)))
      this.#retriedIn = state;
  }

  /** Has a word ordered, by this writer or by others. */
  async #say(what: string, word: () => Uint8Array, signal: AbortSignal): Promise<void> {
    this.#hasToSay = true;
    if (this.#said.begin(what) === "new") await this.#relay.submit(what, word(), signal);
  }
}
