import { setTimeout as sleep } from "node:timers/promises";
import {
  type Digest,
  fail,
  ok,
  type PublicKey,
  type Result,
  toBase64,
} from "../../../core/base/index.ts";
import { encode } from "../../../core/codec/index.ts";
import {
  type CommitteeChange,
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
  messageKinds,
  nodeKeysOf,
  onReady,
  readChange,
} from "../../../core/mirror/index.ts";
import type { StateStore } from "../../../io/ports/index.ts";
import type { EpochReport } from "../../shared/api/index.ts";
import { RecentActions } from "../../shared/async/index.ts";
import type { Role } from "../loop/index.ts";
import type { Archive } from "../store/index.ts";
import { protocolStatus } from "./protocol-announcer.ts";
import { OrderClock } from "./time/order-clock.ts";

/** A message is not submitted again within this time, milliseconds. Each administrator has a quota of `messagesMax`. */
const resubmitAfterMs = 10_000;
const messagesMax = 64;
/** Commits after which order time is current, and how long to wait for them, milliseconds. */
const timeCommits = 2;
const timeCommitsTimeoutMs = 2000;

interface MembershipDeps {
  readonly network: Network;
  readonly verifier: Verifier;
  readonly archive: Archive;
  readonly store: { readonly state: StateStore };
  readonly role: Role;
  readonly config: { readonly moniker: string };
}

/** Reports the current and the next epoch, and submits changes of the committee. */
export class MembershipService {
  readonly #deps: MembershipDeps;
  readonly #clock: OrderClock;
  /** Recently submitted messages, identified by their effect. */
  readonly #recent = new RecentActions(resubmitAfterMs, messagesMax);

  constructor(deps: MembershipDeps) {
    this.#deps = deps;
    this.#clock = new OrderClock(deps.role.state.tsMs);
  }

  report(): EpochReport {
    const { network, config, role } = this.#deps;
    const { configuration, algorithms } = network;
    const { membership, convicted, tsMs, protocol } = role.state;
    const next = nextEpoch(membership, {
      configuration,
      algorithms,
      tsMs,
      protocol,
      convicted: nodeKeysOf(convicted, configuration),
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
        id,
        change: changeText(change),
        waits: next.ok && next.value.waiting.some((waiting) => waiting.id === id),
        impossible:
          this.#obsolescence(change) ??
          (next.ok ? next.value.impossible.get(id)?.detail : undefined),
      })),
      proposals: [...membership.proposals].map(([id, { change, nonce, signers, untilMs }]) => ({
        id,
        change: changeText(change),
        signers: [...signers],
        untilMs,
        record: toBase64(
          encode(changeRecordValue({ group: network.group, nonce, untilMs, change })),
        ),
        missing: missingSignatures(configuration, change, signers),
      })),
      next: next.ok
        ? { configuration: next.value.configuration }
        : { fault: `${next.error.code}: ${next.error.detail}` },
      joining: this.#joining(),
      convictedKept: next.ok ? next.value.retainedOffenders : [],
      isEnding: membership.endingMs !== undefined,
      protocol: protocolStatus(role.state),
      announced: [...membership.keys.keys()],
      erased: [...membership.erased].flatMap((author) => network.writers[author]?.nodeKey ?? []),
      transferred: [...membership.transferred.keys()].flatMap(
        (author) => network.writers[author]?.nodeKey ?? [],
      ),
      warnings: independenceFaults(next.ok ? next.value.configuration : configuration),
    };
  }

  /** Explains a replacement of a writer that has left since, as after a conviction. The end of the epoch skips it. */
  #obsolescence(change: CommitteeChange): string | undefined {
    if (change.kind !== "replace") return undefined;
    const writers = this.#deps.network.writers.map(({ nodeKey }) => nodeKey);
    if ([...writers, ...this.#joining().map(({ key }) => key)].includes(change.nodeKey))
      return undefined;
    return "the old writer has left already; withdraw this change, and use: smalti member add REQUEST";
  }

  #joining(): EpochReport["joining"] {
    const { planned, ready } = this.#deps.role.state.membership;
    return planned.flatMap(({ change }) => {
      const joiner = joinerOf(change);
      if (joiner === undefined) return [];
      const key: PublicKey = joiner.nodeKey;
      return [{ name: joiner.name, key, isReady: ready.has(key) }];
    });
  }

  get #view(): Parameters<typeof decide>[2] {
    const { network, verifier, role } = this.#deps;
    const { group, configuration, algorithms, startMs } = network;
    const { tsMs: lastMs, convicted, protocol } = role.state;
    // Order time stands still while nothing is ordered. A message that is ordered now gets the current time.
    const tsMs = Math.max(lastMs, this.#clock.read(lastMs));
    return {
      group,
      configuration,
      algorithms,
      startMs,
      verifier,
      tsMs,
      protocol,
      convicted: nodeKeysOf(convicted, configuration),
    };
  }

  /**
   * Submits a change that administrators signed, if it would have an effect. Error codes: those of the change; REFUSED,
   * NOT_A_WRITER, STOPPED, NOT_SIGNING, BUSY.
   */
  submitChange(wire: Uint8Array): Result<{ readonly id: Digest }> {
    const { network, archive, role } = this.#deps;
    const parsed = readChange(wire, network.group);
    if (!parsed.ok) return parsed;
    const { id } = parsed.value;
    const outcome = archive.outcome(id);
    if (outcome?.outcome === "refused")
      return fail("REFUSED", `the order refused this change: ${outcome.conflicts.join("; ")}`);
    if (outcome !== undefined) return ok({ id });
    const decision = decide(role.state.membership, parsed.value, this.#view);
    if (!decision.ok) return decision;
    if (decision.value.kind === "refused") {
      const { code, detail } = decision.value.fault;
      const isEnd = parsed.value.record.change.kind === "end-epoch";
      const hint = "a planned change keeps the epoch from ending; see: smalti member plan";
      return fail(code, isEnd ? `${detail}; ${hint}` : detail);
    }
    const dependencyFault =
      parsed.value.record.change.kind === "withdraw"
        ? withdrawalFault(role.state.membership, decision.value.membership, this.#view)
        : undefined;
    if (dependencyFault !== undefined)
      return fail(
        "BAD_CHANGE",
        `other planned changes rely on this one (without it, ${dependencyFault.detail}): withdraw those first; see: smalti member plan`,
      );
    // Identified by its effect, not by its bytes: useless signatures give any number of different encodings.
    const { kind, membership } = decision.value;
    const proposal = membership.proposals.get(id);
    const effect = `${id} ${kind} ${proposal?.signers.size ?? 0}`;
    // One administrator must not use up the quota of the others, nor that of changes with enough signatures.
    const cause = proposal?.proposer ?? "decided";
    return this.#order(messageKinds.change, { wire, effect, cause }) ?? ok({ id });
  }

  submitReady(wire: Uint8Array): Result<undefined> {
    const membership = onReady(this.#deps.role.state.membership, wire, this.#view);
    if (!membership.ok) return membership;
    const effect = [...membership.value.ready].join(" ");
    return this.#order(messageKinds.ready, { wire, effect, cause: "ready" }) ?? ok(undefined);
  }

  #order(
    kind: number,
    { wire, ...action }: Record<"effect" | "cause", string> & { readonly wire: Uint8Array },
  ): Result<never> | undefined {
    const { submitFault } = this.#deps.role;
    if (submitFault !== undefined) return { ok: false, error: submitFault };
    // Until it is ordered, a repeated message would still seem to have an effect.
    const status = this.#recent.begin(action.effect, action.cause);
    if (status === "done") return undefined;
    if (status === "full")
      return fail("BUSY", "too many changes are pending; retry in a few seconds");
    void this.#submit(kind, Uint8Array.from(wire));
    return undefined;
  }

  /**
   * Submits a message. Hosts validate it against order time, which stands still while the network is idle, so `timeUp`
   * messages go first. Otherwise a change would be outside its validity period, or an epoch would end before all
   * writers had new keys. They are always sent, because this host's clock may be too wrong to tell whether order time
   * is behind.
   */
  async #submit(kind: number, wire: Uint8Array): Promise<void> {
    const { network, role } = this.#deps;
    const deadlineMs = performance.now() + timeCommitsTimeoutMs;
    // The next epoch takes over only what was submitted before it.
    const mayWait = (): boolean =>
      performance.now() < deadlineMs && role.state.membership.endingMs === undefined;
    for (let i = 0; i < timeCommits && mayWait(); i++) {
      const { index } = role.state.commit;
      role.order(messageKinds.timeUp, encodeTimeUp(network.epoch));
      while (role.state.commit.index === index && mayWait()) await sleep(25);
    }
    role.order(kind, wire);
  }
}
