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
import { certifiedBy } from "../../../../core/proof/index.ts";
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
import type { Config } from "../../config/index.ts";
import type { PlanRow, SplitsReport } from "../../gateway/index.ts";
import type { Role, WriterRole } from "../../loop/index.ts";
import { type Archive, splitsIn, stateIn } from "../../store/index.ts";
import type { Heads } from "../../sync/index.ts";
import { type ConsentStorage, saveConsents } from "./split-consents.ts";

/** How far the lease in a plan may be ahead of this host's clock, milliseconds. */
const leaseAheadMs = 3_600_000;
const outdatedPlan =
  "this host has newer certified updates than the plan, and they would be lost; propose another plan on this host: smalti split propose";

interface SplitParts extends ConsentStorage {
  readonly network: Network;
  readonly verifier: Verifier;
  readonly config: Pick<Config, "moniker" | "opinion">;
  readonly store: { readonly state: StateStore };
  readonly archive: Archive;
  readonly heads: Heads;
  readonly role: Role;
  readonly writer: WriterRole | undefined;
}

/** Shows the splits that a host knows of, and carries out the operator's decisions on them. */
export class SplitDesk {
  readonly #parts: SplitParts;
  /** The consent in progress. Each one rewrites the same file, so they take turns. */
  #consenting: Promise<unknown> = Promise.resolve();

  constructor(parts: SplitParts) {
    this.#parts = parts;
  }

  report(): SplitsReport {
    const { network, config } = this.#parts;
    return {
      version: 1,
      host: config.moniker,
      network: network.group,
      lineage: lineageOf(network).map(({ group }) => group),
      plans: this.#plans(),
      groups: this.#groups(),
    };
  }

  #plans(): readonly PlanRow[] {
    const { writers } = this.#parts.network;
    const names = (authors: readonly number[]): string[] =>
      authors.map((author) => writers[author]?.name ?? String(author));
    const plans = this.#parts.writer?.plans ?? [];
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
    const { store, network, verifier } = this.#parts;
    const rows: GroupRow[] = [];
    for (const wire of splitsIn(store.state)) {
      for (const ancestor of lineageOf(network)) {
        const group = readGroup(wire, { network: ancestor, verifier });
        if (group.ok) rows.push(describeGroup(group.value, ancestor));
      }
    }
    return rows;
  }

  /** Proposes a split on the operator's request, and consents to it. `name`: a writer whose group this host prefers. */
  async propose(name?: string): Promise<Result<{ readonly id: Digest }>> {
    const { config, archive, network, writer } = this.#parts;
    const parent = this.#parent();
    if (writer === undefined)
      return fail("NOT_A_WRITER", "this host is a reader; only writers take part in a split");
    if (parent === undefined) return fail("NOT_FOUND", "nothing is certified here yet");
    const friend = network.writers.find((one) => one.name === name)?.index;
    if (name !== undefined && friend === undefined)
      return fail(
        "UNKNOWN_WRITER",
        `no writer is named ${name}; they are: ${network.writers.map((one) => one.name).join(", ")}`,
      );
    const proofs = new Map<Author, Uint8Array>();
    for (const { index, nodeKey } of network.writers) {
      const evidence = archive.conviction(nodeKey)?.evidence;
      const wire = evidence && archive.proofOfMisdeed(evidence);
      if (wire !== undefined) proofs.set(index, wire);
    }
    const splitAfterMs = config.opinion.split_after_s * 1000;
    const plan = await writer.proposeSplit({ parent, proofs, splitAfterMs, friend });
    return plan.ok ? this.#join(plan.value) : plan;
  }

  #parent(): SplitParent | undefined {
    const { heads, network, store } = this.#parts;
    const state = stateIn(store.state, stateKeys.certifiedState);
    const head = heads.newest;
    if (state === undefined || head === undefined || head.due.size !== state.log.size)
      return undefined;
    const { size, root, height } = head.due;
    const { commit, tsMs } = state;
    const { group, epoch } = network;
    return { group, epoch, size, root, note: head.note, height, commit, tsMs };
  }

  /** Consents to a plan, which is known here or comes with the request. Resolves once the consent is durable. */
  async join(what: Digest | Uint8Array): Promise<Result<{ readonly id: Digest }>> {
    const { network, verifier, heads } = this.#parts;
    const known = this.#parts.writer?.plans.find(({ plan }) => plan.id === what)?.plan;
    const plan = what instanceof Uint8Array ? readPlan(what, { network, verifier }) : ok(known);
    if (!plan.ok) return plan;
    if (plan.value === undefined) return fail("NOT_FOUND", "no such plan is known here");
    if (plan.value.parent.size < (heads.newest?.due.size ?? 0))
      return fail("OUTDATED_PLAN", outdatedPlan);
    return this.#join(plan.value);
  }

  async #join(plan: SplitPlan): Promise<Result<{ readonly id: Digest }>> {
    const { writer, network, verifier, nodeKey } = this.#parts;
    const self = network.writers.find((member) => member.nodeKey === nodeKey.publicKey)?.index;
    if (writer === undefined || self === undefined)
      return fail("NOT_A_WRITER", "this host is a reader; only writers take part in a split");
    // Clients of the new group let the old one vouch until this lease.
    const last = certifiedBy({ network, verifier }, plan.parent.note);
    if (last.ok && 1000 * last.value.leaseS > Date.now() + leaseAheadMs)
      return fail(
        "BAD_REQUEST",
        "the checkpoint of the plan is dated in the future, or the clock of this host is slow; compare the clocks: smalti clock",
      );
    const consented = this.#consenting.then(() => this.#consent(plan, writer, self));
    this.#consenting = consented.catch(() => undefined);
    return consented;
  }

  async #consent(
    plan: SplitPlan,
    writer: WriterRole,
    self: Author,
  ): Promise<Result<{ readonly id: Digest }>> {
    const consented = (): readonly SplitPlan[] =>
      writer.plans.filter(({ joining }) => joining.includes(self)).map((view) => view.plan);
    const { id, wire } = plan;
    // Stored first: once a peer has heard the consent, it may sign, and then waits for this host.
    await saveConsents(this.#parts, [...consented().filter((other) => other.id !== id), plan]);
    writer.push({ type: "split-plan", wire });
    const taken = await writer.pushDurably({ type: "split-join", plan: id });
    if (consented().some((other) => other.id === id)) return taken.ok ? ok({ id }) : taken;
    // The writer has not taken the consent, so a restart must not give it either.
    await saveConsents(this.#parts, consented());
    if (!taken.ok) return taken;
    return writer.plans.some((view) => view.plan.id === id)
      ? fail("OUTDATED_PLAN", outdatedPlan)
      : fail(
          "TOO_MANY_PLANS",
          "this host has consented to too many plans; to withdraw from all, stop it and remove data/split-consents",
        );
  }

  /** Submits the admission of the other group: records of its publishers then count in this order too. */
  admit(wire: Uint8Array): Result<{ readonly group: Digest }> {
    const { network, verifier, role } = this.#parts;
    const { parent } = firstEpochOf(network);
    if (parent === undefined)
      return fail("NO_SIBLING", "this network came from no split: there is no other group");
    const split = readGroup(wire, { network: parent.network, verifier });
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
    return this.#parts.role.state.origins.has(group);
  }
}
