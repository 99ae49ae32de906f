import { randomBytes } from "node:crypto";
import type { Digest, PublicKey } from "../../core/base/index.ts";
import type { Network } from "../../core/committee/index.ts";
import {
  decodeCustody,
  decodeSeal,
  type Embargo,
  encodeTimeUp,
  mayWrite,
  messageKinds,
  missingApprovals,
  type Seal,
  signDealt,
  signShown,
  stateKeys,
} from "../../core/mirror/index.ts";
import type { LoadedKey } from "../../io/files/index.ts";
import type { StateStore } from "../../io/ports/index.ts";
import { askFields } from "../http/index.ts";
import type { Role } from "../loop/index.ts";
import { RecentActions, type Service } from "../pace/index.ts";
import type { Signal } from "../replication/index.ts";
import type { Log } from "../telemetry/index.ts";
import { blockKeyAmong, eraseOldKeys } from "./epoch-keys.ts";
import { OrderClock } from "./order-clock.ts";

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
  /** Whether the last look found a word that is not ordered yet. */
  #hasToSay = false;
  /** Whether keys of an earlier epoch were kept for a share. */
  #hasOldKeys = false;

  constructor(of: KeeperParts) {
    this.#of = of;
    this.#clock = new OrderClock(of.role.state.tsMs);
  }

  start(signal: AbortSignal): void {
    void this.#run(signal);
  }

  async #run(signal: AbortSignal): Promise<void> {
    const { news, role } = this.#of;
    while (!signal.aborted && !news.isClosed) {
      const { embargoes } = role.state;
      await this.#look(signal);
      const isNews = (): boolean => {
        // The clock must see when the order goes on.
        this.#clock.read(role.state.tsMs);
        return role.state.embargoes !== embargoes;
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
    const { network, newest, role, keysDirectory, nodeKey, log } = this.#of;
    // What an earlier epoch left open was settled in a later one.
    if (network !== newest) return;
    this.#hasToSay = false;
    for (const [id, embargo] of role.state.embargoes) {
      this.#lookAtTime(id, embargo);
      await this.#lookAt([id, embargo], signal).catch((error: unknown) =>
        log.error(
          { embargo: id, reason: String(error) },
          "cannot say what is due about an embargo",
        ),
      );
    }
    const hasOldKeys = heldKeys(this.#of).size > 0;
    if (this.#hasOldKeys && !hasOldKeys)
      await eraseOldKeys(keysDirectory, { network, nodeKey: nodeKey.publicKey }).catch(
        (error: unknown) => log.error({ reason: String(error) }, "cannot erase old keys"),
      );
    this.#hasOldKeys = hasOldKeys;
  }

  async #lookAt([id, embargo]: readonly [Digest, Embargo], signal: AbortSignal): Promise<void> {
    const { network, keysDirectory } = this.#of;
    const { phase, epoch, about } = embargo;
    if (phase !== "sealed" && phase !== "due") return;
    const seal = sealOf(this.#of, id);
    const key = seal && (await blockKeyAmong(keysDirectory, seal.holders.keys));
    if (seal === undefined || key === undefined) return;
    const number = 1 + seal.holders.keys.indexOf(key.publicKey);
    const share = seal.shares[number - 1];
    if (share === undefined) return;
    const own = { group: network.group, about, epoch, number, share };
    if (phase === "due" && !seal.shown.has(number))
      await this.#say(`show ${id} ${epoch}`, () => signShown(own, key, randomBytes), signal);
    const isDealt = seal.to === network.epoch && seal.dealt.has(number);
    const to = network.configuration;
    if (epoch < network.epoch && !isDealt)
      await this.#say(
        `deal ${id} ${network.epoch}`,
        () => signDealt(own, key, { to, random: randomBytes }),
        signal,
      );
  }

  /** Has something ordered if an embargo waits for that only. */
  #lookAtTime(id: Digest, embargo: Embargo): void {
    const { network, role } = this.#of;
    const at = { nowMs: this.#clock.read(role.state.tsMs), quorum: network.quorum };
    if (
      waitsForOrder(embargo, role.state, at) &&
      this.#said.begin(`time ${id} ${embargo.untilMs}`) === "new"
    )
      role.order(messageKinds.timeUp, encodeTimeUp(network.epoch));
  }

  /** Has a word ordered, by this writer or by others. */
  async #say(what: string, word: () => Uint8Array, signal: AbortSignal): Promise<void> {
    const { network, role } = this.#of;
    this.#hasToSay = true;
    if (this.#said.begin(what) !== "new") return;
    const body = word();
    if (role.order(messageKinds.share, body).ok) return;
    const headers = { "content-type": "application/octet-stream" };
    const how = { method: "POST", headers, body, patienceMs: againMs, signal } as const;
    await Promise.allSettled(
      network.writers.map(({ http }) => askFields(`${http}/.smalti/v1/shares`, how)),
    );
  }
}

/**
 * Whether an embargo goes on with the next message, whatever that says: the order's clock stands still in a quiet network,
 * and a release that found no room in its batch waits for another one.
 */
function waitsForOrder(
  embargo: Embargo,
  { policy, pending, tsMs }: Role["state"],
  { nowMs, quorum }: { readonly nowMs: number; readonly quorum: number },
): boolean {
  const { phase, untilMs, awaited } = embargo;
  if (!mayWrite(policy, embargo, tsMs)) return false;
  if (phase === "sealed") return untilMs <= nowMs;
  const release = phase === "open" && awaited !== undefined ? pending.get(awaited) : undefined;
  if (release === undefined || release.heldBy.size < quorum) return false;
  return missingApprovals(policy, release, tsMs) === 0;
}

interface Knows extends Pick<KeeperParts, "network" | "store"> {
  readonly role: Pick<Role, "state">;
}

function sealOf({ store }: Pick<Knows, "store">, id: Digest): Seal | undefined {
  const stored = store.state.get(stateKeys.seal(id));
  return stored && decodeSeal(stored);
}

/** How long keys of earlier epochs are kept for shares that nobody took over, milliseconds. */
const keptMs = 3_600_000;

/** Keys of earlier epochs with which shares are sealed that the present writers do not have yet. */
export function heldKeys({ network, role, store }: Knows): ReadonlySet<PublicKey> {
  const { embargoes, tsMs } = role.state;
  const isLate = tsMs > network.startMs + keptMs;
  const joint = jointHolders({ network, role, store }, isLate);
  if (isLate) return new Set(joint);
  const held = [...embargoes].filter(
    ([, { epoch, phase }]) => epoch < network.epoch && (phase === "sealed" || phase === "due"),
  );
  return new Set([...joint, ...held.flatMap(([id]) => sealOf({ store }, id)?.holders.keys ?? [])]);
}

/**
 * Holders of joint keys in earlier epochs. Without their shares a key would be lost, so they keep them until the present
 * writers have it, and for a while until all of these have compared theirs.
 */
function jointHolders({ network, role, store }: Knows, isLate: boolean): readonly PublicKey[] {
  return [...role.state.jointKeys].flatMap(([name, { epoch }]) => {
    const isThere = epoch === network.epoch;
    if (isThere && isLate) return [];
    const stored = store.state.get((isThere ? stateKeys.jointBefore : stateKeys.jointNow)(name));
    return stored === undefined ? [] : decodeCustody(stored).holders.keys;
  });
}
