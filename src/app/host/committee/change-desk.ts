import { setTimeout as sleep } from "node:timers/promises";
import {
  type Digest,
  fail,
  limits,
  ok,
  type PublicKey,
  type Result,
  toBase64,
} from "../../../core/base/index.ts";
import { encode } from "../../../core/codec/index.ts";
import {
  changeRecordValue,
  changeText,
  independenceFaults,
  joinerOf,
  missingSignatures,
  type Network,
  nextEpoch,
  withdrawalFault,
} from "../../../core/committee/index.ts";
import type { Verifier } from "../../../core/crypto/index.ts";
import {
  decide,
  encodeTimeUp,
  keysOf,
  messageKinds,
  onReady,
  readChange,
} from "../../../core/mirror/index.ts";
import type { StateStore } from "../../../io/ports/index.ts";
import { RecentActions } from "../../shared/async/index.ts";
import type { EpochReport } from "../gateway/index.ts";
import type { Role } from "../loop/index.ts";
import { type Archive, hopsIn } from "../store/index.ts";
import { protocolStatus } from "./protocol-announcer.ts";
import { OrderClock } from "./time/order-clock.ts";

/** A message is not submitted again within this time, milliseconds. Each administrator has room for `orderedMax`. */
const againMs = 10_000;
const orderedMax = 64;
/** Commits after which the order's clock is right, and how long they are awaited, milliseconds. */
const [stamps, stampsMs] = [2, 2000];

interface ChangeParts {
  readonly network: Network;
  readonly verifier: Verifier;
  readonly archive: Archive;
  readonly store: { readonly state: StateStore };
  readonly role: Role;
  readonly config: { readonly moniker: string };
}

/** Shows the present epoch and the next one, and submits changes of the committee. */
export class ChangeDesk {
  readonly #parts: ChangeParts;
  readonly #clock: OrderClock;
  /** Messages that were submitted lately, by their effect. */
  readonly #ordered = new RecentActions(againMs, orderedMax);

  constructor(parts: ChangeParts) {
    this.#parts = parts;
    this.#clock = new OrderClock(parts.role.state.tsMs);
  }

  report(): EpochReport {
    const { network, config, role } = this.#parts;
    const { configuration, algorithms } = network;
    const { membership, convicted, tsMs, protocol } = role.state;
    const next = nextEpoch(membership, {
      ...{ configuration, algorithms, tsMs, protocol },
      convicted: keysOf(convicted, configuration),
    });
    return {
      version: 1,
      host: config.moniker,
      network: network.group,
      configuration,
      sinceMs: network.startMs,
      sinceSize: network.parent?.at.size ?? 0,
      nowMs: tsMs,
      planned: membership.planned.map(({ id, change }) => ({
        ...{ id, change: changeText(change) },
        waits: next.ok && next.value.waiting.some((one) => one.id === id),
        impossible: next.ok ? next.value.impossible.get(id)?.detail : undefined,
      })),
      proposals: [...membership.proposals].map(([id, { change, nonce, signers, untilMs }]) => ({
        ...{ id, change: changeText(change), signers: [...signers], untilMs },
        record: toBase64(
          encode(changeRecordValue({ group: network.group, nonce, untilMs, change })),
        ),
        missing: missingSignatures(configuration, change, signers),
      })),
      next: next.ok
        ? { configuration: next.value.configuration }
        : { fault: `${next.error.code}: ${next.error.detail}` },
      joining: this.#joining(),
      convictedKept: next.ok ? next.value.kept : [],
      isEnding: membership.endingMs !== undefined,
      protocol: protocolStatus(role.state),
      announced: [...membership.keys.keys()],
      erased: [...membership.erased].flatMap((author) => network.writers[author]?.nodeKey ?? []),
      warnings: independenceFaults(next.ok ? next.value.configuration : configuration),
    };
  }

  #joining(): EpochReport["joining"] {
    const { planned, ready } = this.#parts.role.state.membership;
    return planned.flatMap(({ change }) => {
      const joiner = joinerOf(change);
      if (joiner === undefined) return [];
      const key: PublicKey = joiner.nodeKey;
      return [{ name: joiner.name, key, isReady: ready.has(key) }];
    });
  }

  hops(group: Digest, from: number): readonly Uint8Array[] {
    const hops: Uint8Array[] = [];
    let bytes = 0;
    for (const wire of hopsIn(this.#parts.store.state, { group }, from)) {
      bytes += wire.length;
      if (hops.length >= limits.hopsAtOnce || bytes > limits.syncBytesMax) break;
      hops.push(wire);
    }
    return hops;
  }

  get #view(): Parameters<typeof decide>[2] {
    const { network, verifier, role } = this.#parts;
    const { group, configuration, algorithms, startMs } = network;
    const { tsMs: lastMs, convicted, protocol } = role.state;
    // The order's clock stands still while nothing is ordered. What is ordered now gets the present time.
    const tsMs = Math.max(lastMs, this.#clock.read(lastMs));
    return {
      ...{ group, configuration, algorithms, startMs, verifier, tsMs, protocol },
      convicted: keysOf(convicted, configuration),
    };
  }

  /**
   * Submits a change that administrators signed, if it would have an effect. Faults: those of the change; REFUSED,
   * NOT_A_WRITER, STOPPED, NOT_SIGNING, BUSY.
   */
  change(wire: Uint8Array): Result<{ readonly id: Digest }> {
    const { network, archive, role } = this.#parts;
    const read = readChange(wire, network.group);
    if (!read.ok) return read;
    const { id } = read.value;
    const came = archive.outcome(id);
    if (came?.outcome === "refused")
      return fail("REFUSED", `the order refused this change: ${came.conflicts.join("; ")}`);
    if (came !== undefined) return ok({ id });
    const decided = decide(role.state.membership, read.value, this.#view);
    if (!decided.ok) return decided;
    if (decided.value.kind === "refused") {
      const { code, detail } = decided.value.fault;
      const isEnd = read.value.record.change.kind === "end-epoch";
      const next = "a planned change keeps the epoch from ending; see: smalti member plan";
      return fail(code, isEnd ? `${detail}; ${next}` : detail);
    }
    const relying =
      read.value.record.change.kind === "withdraw"
        ? withdrawalFault(decided.value.membership, this.#view)
        : undefined;
    if (relying !== undefined)
      return fail(
        "BAD_CHANGE",
        `other planned changes rely on this one (without it, ${relying.detail}): withdraw those first; see: smalti member plan`,
      );
    // Identified by its effect, not by its bytes: useless signatures give any number of different encodings.
    const { kind, membership } = decided.value;
    const proposal = membership.proposals.get(id);
    const what = `${id} ${kind} ${proposal?.signers.size ?? 0}`;
    // One administrator alone must not use up the room of the others, nor of what enough of them signed.
    const cause = proposal?.proposer ?? "decided";
    return this.#order(messageKinds.change, { wire, what, cause }) ?? ok({ id });
  }

  ready(wire: Uint8Array): Result<undefined> {
    const said = onReady(this.#parts.role.state.membership, wire, this.#view);
    if (!said.ok) return said;
    const what = [...said.value.ready].join(" ");
    return this.#order(messageKinds.ready, { wire, what, cause: "ready" }) ?? ok(undefined);
  }

  #order(
    kind: number,
    { wire, ...action }: Record<"what" | "cause", string> & { readonly wire: Uint8Array },
  ): Result<never> | undefined {
    const { whyNot } = this.#parts.role;
    if (whyNot !== undefined) return { ok: false, error: whyNot };
    // The same message would seem to have an effect until it is ordered.
    const begun = this.#ordered.begin(action.what, action.cause);
    if (begun === "done") return undefined;
    if (begun === "full") return fail("BUSY", "too many changes at once; try again");
    void this.#submit(kind, Uint8Array.from(wire));
    return undefined;
  }

  /**
   * Submits a message. Hosts judge it by the time of the order, which stands still while the network is idle. So
   * timestamps go first: otherwise a change would be out of time, or an epoch would end before all writers had new keys.
   * They always do, since this host's clock may be too wrong to tell whether the order's is.
   */
  async #submit(kind: number, wire: Uint8Array): Promise<void> {
    const { network, role } = this.#parts;
    const endMs = performance.now() + stampsMs;
    // The next epoch takes over only what was submitted before it.
    const mayWait = (): boolean =>
      performance.now() < endMs && role.state.membership.endingMs === undefined;
    for (let i = 0; i < stamps && mayWait(); i++) {
      const { index } = role.state.commit;
      role.order(messageKinds.timeUp, encodeTimeUp(network.epoch));
      while (role.state.commit.index === index && mayWait()) await sleep(25);
    }
    role.order(kind, wire);
  }
}
