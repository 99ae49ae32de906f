import {
  type Author,
  type Digest,
  fail,
  limits,
  ok,
  type Result,
  toBase64,
} from "../../../../core/base/index.ts";
import { firstEpochOf, lineageOf, type Network } from "../../../../core/committee/index.ts";
import type { Verifier } from "../../../../core/crypto/index.ts";
import { messageKinds, stateKeys } from "../../../../core/mirror/index.ts";
import { verifyCertified } from "../../../../core/proof/index.ts";
import {
  describeGroup,
  type GroupRow,
  groupIdentity,
  readGroup,
  readPlan,
  type SplitParent,
  type SplitPlan,
} from "../../../../core/split/index.ts";
import type { StateStore } from "../../../../io/ports/index.ts";
import type { PlanRow, SplitsReport } from "../../../shared/api/index.ts";
import type { Config } from "../../config/index.ts";
import type { Role, WriterRole } from "../../loop/index.ts";
import { type Archive, readMirrorState, readSplits } from "../../store/index.ts";
import type { Heads } from "../../sync/index.ts";
import { type ConsentStorage, saveConsents } from "./split-consents.ts";

/** How far the lease in a plan may be ahead of this host's clock, milliseconds. */
const leaseAheadMs = 3_600_000;
const outdatedPlan =
  "this host has newer certified updates than the plan, and they would be lost; propose another plan on this host: smalti split propose";

interface SplitDeps extends ConsentStorage {
  readonly network: Network;
  readonly verifier: Verifier;
  readonly config: Pick<Config, "moniker" | "opinion">;
  readonly store: { readonly state: StateStore };
  readonly archive: Archive;
  readonly heads: Heads;
  readonly role: Role;
  readonly writer: WriterRole | undefined;
}

/** Reports the splits that a host knows of, and carries out the operator's decisions on them. */
export class SplitService {
  readonly #deps: SplitDeps;
  /** The consent in progress. Each one rewrites the same file, so they run one after the other. */
  #consenting: Promise<unknown> = Promise.resolve();

  constructor(deps: SplitDeps) {
    this.#deps = deps;
  }

  report(): SplitsReport {
    const { network, config } = this.#deps;
    return {
      version: 1,
      host: config.moniker,
      network: network.group,
      lineage: [...new Set(lineageOf(network).map(({ group }) => group))],
      plans: this.#plans(),
      groups: this.#groups(),
    };
  }

  #plans(): readonly PlanRow[] {
    const { writers } = this.#deps.network;
    const names = (authors: readonly number[]): string[] =>
      authors.map((author) => writers[author]?.name ?? String(author));
    const plans = this.#deps.writer?.plans ?? [];
    return plans.map(({ plan, joining, signed, founded }) => ({
      id: plan.id,
      size: plan.parent.size,
      height: plan.parent.height,
      sides: plan.sides.map(names),
      groups: [groupIdentity(plan, 0), groupIdentity(plan, 1)],
      joining: names(joining),
      signed: names(signed),
      founded: founded.map((side) => groupIdentity(plan, side)),
      wire: toBase64(plan.wire),
    }));
  }

  /** Groups that split from this network or from one of its ancestors. */
  #groups(): readonly GroupRow[] {
    const { store, network, verifier } = this.#deps;
    const rows: GroupRow[] = [];
    for (const wire of readSplits(store.state)) {
      for (const ancestor of lineageOf(network)) {
        const group = readGroup(wire, { network: ancestor, verifier });
        if (group.ok) rows.push(describeGroup(group.value, ancestor));
      }
    }
    return rows;
  }

  /** Proposes a split on the operator's request, and consents to it. `name`: a writer whose group this host prefers. */
  async propose(name?: string): Promise<Result<{ readonly id: Digest }>> {
    const { config, archive, network, writer } = this.#deps;
    const parent = this.#parent();
    if (writer === undefined)
      return fail("NOT_A_WRITER", "this host is a reader; only writers take part in a split");
    if (parent === undefined) return fail("NOT_FOUND", "this host has no certified checkpoint yet");
    const friend = network.writers.find((member) => member.name === name)?.index;
    if (name !== undefined && friend === undefined)
      return fail(
        "UNKNOWN_WRITER",
        `no writer is named ${name}; they are: ${network.writers.map((member) => member.name).join(", ")}`,
      );
    const proofs = new Map<Author, Uint8Array>();
    for (const { index, nodeKey } of network.writers) {
      const evidence = archive.conviction(nodeKey)?.evidence;
      const wire = evidence && archive.evidenceById(evidence);
      if (wire !== undefined) proofs.set(index, wire);
    }
    const splitAfterMs = config.opinion.split_after_s * 1000;
    const plan = await writer.proposeSplit({ parent, proofs, splitAfterMs, friend });
    return plan.ok ? this.#join(plan.value) : plan;
  }

  #parent(): SplitParent | undefined {
    const { heads, network, store } = this.#deps;
    const state = readMirrorState(store.state, stateKeys.certifiedState);
    const head = heads.newest;
    if (state === undefined || head === undefined || head.due.size !== state.log.size)
      return undefined;
    const { size, root, height } = head.due;
    const { commit, tsMs } = state;
    const { group, epoch } = network;
    return { group, epoch, size, root, note: head.note, height, commit, tsMs };
  }

  /** Consents to a plan, given by its id or in its wire encoding. Resolves once the consent is durable. */
  async join(idOrWire: Digest | Uint8Array): Promise<Result<{ readonly id: Digest }>> {
    const { network, verifier, heads } = this.#deps;
    const known = this.#deps.writer?.plans.find(({ plan }) => plan.id === idOrWire)?.plan;
    const plan =
      idOrWire instanceof Uint8Array ? readPlan(idOrWire, { network, verifier }) : ok(known);
    if (!plan.ok) return plan;
    if (plan.value === undefined) return fail("NOT_FOUND", "this host knows no such plan");
    if (plan.value.parent.size < (heads.newest?.due.size ?? 0))
      return fail("OUTDATED_PLAN", outdatedPlan);
    return this.#join(plan.value);
  }

  async #join(plan: SplitPlan): Promise<Result<{ readonly id: Digest }>> {
    const { writer, network, verifier, nodeKey } = this.#deps;
    const self = network.writers.find((member) => member.nodeKey === nodeKey.publicKey)?.index;
    if (writer === undefined || self === undefined)
      return fail("NOT_A_WRITER", "this host is a reader; only writers take part in a split");
    // Clients of the new group accept the old group's checkpoints until this lease.
    const last = verifyCertified({ network, verifier }, plan.parent.note);
    if (last.ok && 1000 * last.value.leaseS > Date.now() + leaseAheadMs)
      return fail(
        "BAD_REQUEST",
        "the checkpoint of the plan is dated in the future, or the clock of this host is slow; compare the clocks: smalti clock",
      );
    const consenting = this.#consenting.then(() => this.#consent(plan, writer, self));
    this.#consenting = consenting.catch(() => undefined);
    return consenting;
  }

  async #consent(
    plan: SplitPlan,
    writer: WriterRole,
    self: Author,
  ): Promise<Result<{ readonly id: Digest }>> {
    const consentedPlans = (): readonly SplitPlan[] =>
      writer.plans.filter(({ joining }) => joining.includes(self)).map((view) => view.plan);
    const { id, wire } = plan;
    // Stored first: once a peer has received the consent, it may sign, and then waits for this host.
    await saveConsents(this.#deps, [...consentedPlans().filter((other) => other.id !== id), plan]);
    writer.push({ type: "split-plan", wire });
    const result = await writer.pushDurably({ type: "split-join", plan: id });
    if (consentedPlans().some((other) => other.id === id)) return result.ok ? ok({ id }) : result;
    // The writer has not accepted the consent, so a restart must not restore it either.
    await saveConsents(this.#deps, consentedPlans());
    if (!result.ok) return result;
    return writer.plans.some((view) => view.plan.id === id)
      ? fail("OUTDATED_PLAN", outdatedPlan)
      : fail(
          "TOO_MANY_PLANS",
          "this host has consented to too many plans; to withdraw from all, stop it and remove data/split-consents",
        );
  }

  /** Submits the admission of the other group: records of its publishers then count in this order too. */
  admit(wire: Uint8Array): Result<{ readonly group: Digest }> {
    const { network, verifier, role } = this.#deps;
    const { parent } = firstEpochOf(network);
    if (parent === undefined)
      return fail("NO_SIBLING", "this network came from no split: there is no other group");
    const split = readGroup(wire, { network: parent.network, verifier, isFollowed: true });
    if (!split.ok) return split;
    const { group } = split.value;
    if (group === network.group) return fail("NO_SIBLING", "this is the group itself");
    if (wire.length > limits.messageBytesMax)
      return fail("BAD_REQUEST", `the document is longer than ${limits.messageBytesMax} bytes`);
    if (role.state.origins.has(group)) return ok({ group });
    const ordered = role.order(messageKinds.origin, wire);
    return ordered.ok ? ok({ group }) : ordered;
  }

  isAdmitted(group: Digest): boolean {
    return this.#deps.role.state.origins.has(group);
  }
}
