import type { Verdict } from "../../src/core/accountability/index.ts";
import { type Author, type Digest, limits } from "../../src/core/base/index.ts";
import {
  type AcceptedBatch,
  type Certificate,
  messagesOf,
  type Segment,
} from "../../src/core/consensus/index.ts";
import {
  type Appended,
  appendOf,
  type DueRecord,
  type MirrorEvent,
  messageKinds,
} from "../../src/core/mirror/index.ts";
import type { HostRecovery } from "../../src/core/replica/index.ts";
import { StorageError } from "../../src/io/ports/index.ts";
import { type CommitteeCheck, describeError } from "../kernel/checks.ts";
import { AcceptedRequests } from "./accepted-requests.ts";
import { contentDigest } from "./messages.ts";
import { lastSignedPosition } from "./signed-statements.ts";
import { countSigners, isCosigned } from "./signers.ts";
import { SigningChecker } from "./signing-checker.ts";
import type {
  HostInfo,
  HostObserver,
  ProvenOffence,
  WorldContext,
  WriterInfo,
} from "./world-context.ts";

type Finished = Extract<MirrorEvent, { type: "finished" }>;
type Height = Extract<MirrorEvent, { type: "height" }>["record"];

/**
 * Yields the application messages of a batch: plain ones first, then the new ones among those with client sequence
 * numbers.
 */
function* messagesIn(
  batch: AcceptedBatch,
  appends: readonly (Appended | undefined)[],
): Generator<{ text: string; ticket: number; author: Author }> {
  for (const { bytes, ticket, author } of messagesOfKind(batch, messageKinds.application))
    yield { text: Buffer.from(bytes).toString(), ticket, author };
  let appendIndex = 0;
  for (const { bytes, author } of messagesOfKind(batch, messageKinds.append)) {
    const record = appendOf(bytes);
    if (appends[appendIndex++]?.isNew === true && record !== undefined)
      yield { text: Buffer.from(record.data).toString(), ticket: 0, author };
  }
}

function* messagesOfKind(
  batch: AcceptedBatch,
  kind: number,
): Generator<{ bytes: Uint8Array; ticket: number; author: Author }> {
  for (const { author, segments, tickets } of batch.payloads)
    for (const [i, segment] of segments.entries())
      if (segment.kind === kind)
        for (const bytes of messagesOf(segment)) yield { bytes, ticket: tickets[i] ?? 0, author };
}

/** Bounds on the clocks of honest hosts: the offset in milliseconds, and the drift as a fraction of elapsed time. */
export const clockErrorMax = { skewMs: 60_000, drift: 0.1 };

/** After one host finds evidence, all hosts must convict the offender within this time, milliseconds. */
const convictedWithinMs = 10_000;

/** Compares everything that honest hosts do with one canonical history (`docs/internals/invariants.md`). */
export class InvariantChecker implements HostObserver {
  readonly #world: WorldContext;
  commits = 0;
  /** Index → the commit that hosts have accepted, or have a certificate for. */
  readonly #digests = new Map<number, string>();
  readonly #contents = new Map<number, string>();
  readonly #roots = new Map<number, string>();
  readonly #heights: string[] = [];
  readonly #outcomes = new Map<Digest, string>();
  readonly #signing = new SigningChecker((check, detail) => this.fail(check, detail));
  readonly #requests = new AcceptedRequests();
  /** Certificates that were checked before. */
  readonly #certificates = new Set<string>();
  /** `host/incarnation` → size of its newest certified checkpoint. */
  readonly #certifiedSize = new Map<string, number>();
  /** Application messages in the canonical order. */
  readonly messages: string[] = [];
  readonly #indices = new Map<string, number>();
  /** `host/ticket` → the application message for which that host has issued the ticket. */
  readonly #tickets = new Map<string, string>();
  /** `host/incarnation` → the last batch that it has executed. */
  readonly #executed = new Map<string, number>();
  readonly published = new Set<Digest>();
  /** Writers that evidence accuses. */
  readonly offenders = new Set<Author>();
  readonly #discoveries: {
    readonly id: string;
    readonly incarnation: number;
    readonly author: Author;
    readonly atMs: number;
  }[] = [];
  readonly #convictedMs = new Map<string, number>();
  /** Longest time from the discovery of evidence at one host to the conviction at another, milliseconds. */
  slowestProofMs = 0;
  failure: string | undefined;

  constructor(world: WorldContext) {
    this.#world = world;
  }

  fail(check: CommitteeCheck, detail: string): void {
    this.failure ??= `${check} at ${this.#world.scheduler.nowMs.toFixed(0)} ms: ${detail}`;
  }

  /** Records `value` under `key` unless the key has one. Returns false if it has a different value. */
  #recordOnce<K>(map: Map<K, string>, key: K, value: string): boolean {
    const known = map.get(key);
    if (known === undefined) map.set(key, value);
    return known === undefined || known === value;
  }

  /** I1, I2: every honest log is a prefix of one canonical log. I22: no commit is later than all honest clocks. */
  accepted(host: HostInfo, { index, digest, tsMs }: AcceptedBatch): void {
    if (!host.isHonest) return;
    const { epochMs, scheduler } = this.#world;
    const latestMs = epochMs + scheduler.nowMs * (1 + clockErrorMax.drift) + clockErrorMax.skewMs;
    if (tsMs > latestMs)
      this.fail("I22", `commit ${index} has time ${tsMs}, later than every honest clock`);
    if (index > this.commits + 1)
      return this.fail("I2", `${host.id} accepted commit ${index} after ${this.commits}`);
    this.commits = Math.max(this.commits, index);
    if (!this.#recordOnce(this.#digests, index, digest))
      this.fail("I1", `${host.id} accepted a different commit ${index} than the others`);
  }

  /** I2: every host has the same message at the same index. I3: a client submitted it. I10: each message once. */
  executed(
    host: HostInfo,
    batch: AcceptedBatch,
    position: {
      readonly firstMessage: number;
      readonly appends: readonly (Appended | undefined)[];
    },
  ): void {
    if (!host.isHonest) return;
    const incarnation = `${host.id}/${host.incarnation}`;
    if (batch.index <= (this.#executed.get(incarnation) ?? 0))
      this.fail("I12", `${host.id} executed commit ${batch.index} again`);
    this.#executed.set(incarnation, batch.index);
    if (!this.#recordOnce(this.#contents, batch.index, contentDigest(batch)))
      this.fail("I2", `${host.id} executed other content in commit ${batch.index}`);
    this.#requests.onExecuted(batch);
    let index = position.firstMessage;
    for (const { text, ticket, author } of messagesIn(batch, position.appends)) {
      if (index === this.messages.length) this.#appendMessage(text, author);
      else if (this.messages[index] !== text)
        this.fail("I2", `${host.id} has "${text}" at ${index}, others "${this.messages[index]}"`);
      if (ticket !== 0) this.#acknowledge(host, ticket, text);
      index++;
    }
    this.#checkAppends(host, batch, position.appends);
  }

  /** I8: the result of a record with a sequence number is the position of its message, also if it is repeated. */
  #checkAppends(
    host: HostInfo,
    batch: AcceptedBatch,
    results: readonly (Appended | undefined)[],
  ): void {
    for (const [i, { bytes }] of [...messagesOfKind(batch, messageKinds.append)].entries()) {
      const result = results[i];
      const text = Buffer.from(appendOf(bytes)?.data ?? []).toString();
      if (result !== undefined && (this.messages[result.first] !== text || result.count !== 1))
        this.fail("I8", `${host.id} reports ${result.count} from ${result.first} for "${text}"`);
    }
  }

  /** I8: the client that holds a ticket is told the position of its own message. */
  #acknowledge(host: HostInfo, ticket: number, text: string): void {
    if (this.#tickets.get(`${host.id}/${ticket}`) !== text)
      this.fail("I8", `${host.id} acknowledged "${text.trimEnd()}" to another client`);
    this.#world.onAcknowledged(host, text);
  }

  #appendMessage(text: string, author: Author): void {
    const index = this.messages.push(text) - 1;
    // A writer that rewrites its payload is the client of what it invents.
    if (!this.#world.submitted.has(text) && this.#world.plan.corrupt.get(author) === "rewriter")
      return;
    const before = this.#indices.get(text);
    this.#indices.set(text, index);
    if (before !== undefined && !this.#world.mayRepeat(text))
      this.fail("I10", `"${text}" is ordered at ${before} and at ${index}`);
    if (!this.#world.submitted.has(text)) this.fail("I3", `"${text}" was never submitted`);
  }

  /** I9: one root for each size. I6: a quorum of distinct cosigners. I12: no host regresses within one incarnation. */
  certified(host: HostInfo, due: DueRecord, note: string): void {
    if (!host.isHonest) return;
    if (!this.#recordOnce(this.#roots, due.size, Buffer.from(due.root).toString("hex")))
      this.fail("I9", `${host.id} certified a different root of size ${due.size}`);
    if (!isCosigned(note, this.#world))
      this.fail("I6", `${host.id} certified ${due.size} without a quorum`);
    const incarnation = `${host.id}/${host.incarnation}`;
    const before = this.#certifiedSize.get(incarnation) ?? 0;
    this.#certifiedSize.set(incarnation, due.size);
    if (due.size < before) this.fail("I12", `${host.id} went back from ${before} to ${due.size}`);
  }

  /** I6: more than f distinct writers vouch for the commit, so an honest one does. I1: it is the canonical commit. */
  certificate(host: HostInfo, certificate: Certificate): void {
    if (!host.isHonest) return;
    const key = Buffer.from(certificate.bytes).toString("base64");
    if (this.#certificates.has(key)) return;
    this.#certificates.add(key);
    const vouched = countSigners(certificate, this.#world);
    if (vouched === undefined) return this.fail("I6", `${host.id} keeps an unreadable certificate`);
    const { index, digest, writers } = vouched;
    if (writers <= this.#world.network.faults.f)
      this.fail(
        "I6",
        `${host.id} accepted the votes of only ${writers} writers for commit ${index}`,
      );
    if (!this.#recordOnce(this.#digests, index, digest))
      this.fail("I1", `${host.id} has a certificate of a different commit ${index}`);
  }

  /** I9: every height is the same at all hosts, and heights have no gaps. */
  height(host: HostInfo, record: Height): void {
    if (!host.isHonest) return;
    const text = JSON.stringify([
      record.height,
      record.tree,
      record.by,
      record.changes,
      record.tsMs,
    ]);
    const known = this.#heights[record.height - 1];
    if (record.height === this.#heights.length + 1) this.#heights.push(text);
    else if (known !== text)
      this.fail(
        "I9",
        `${host.id} has a different height ${record.height}: ${text}, others ${known}`,
      );
  }

  finished(host: HostInfo, { id, outcome, height }: Finished): void {
    if (!host.isHonest) return;
    if (outcome === "published" && !this.published.has(id)) {
      this.published.add(id);
      this.#world.note("published", host.id, `height ${height}`);
    }
    const known = this.#outcomes.get(id);
    const text = `${outcome} ${height}`;
    if (known !== undefined && known !== text)
      this.fail("I9", `${host.id}: update ${id.slice(0, 8)} ended ${text}, elsewhere ${known}`);
    this.#outcomes.set(id, text);
  }

  get heights(): number {
    return this.#heights.length;
  }

  /** I15: evidence accuses only writers that the simulation made Byzantine. */
  evidence(host: HostInfo, evidence: ProvenOffence): void {
    if (!host.isHonest) return;
    const { author, offence, detail } = evidence;
    if (author === undefined) return this.fail("I15", `${host.id}: a reader is accused: ${detail}`);
    this.offenders.add(author);
    this.#world.sometimes(`evidence: ${offence.split(" ")[0]}`);
    if (!this.#world.isByzantine(author))
      this.fail("I15", `${host.id} accuses an honest writer: ${detail}`);
  }

  /** Records that a host found evidence, which may not be ordered yet. */
  found(host: HostInfo, evidence: Verdict): void {
    this.evidence(host, evidence);
    // Evidence that is too large to be ordered convicts only at the host that found it.
    const fits = evidence.wire.length <= limits.evidenceBytesMax;
    if (!host.isHonest || evidence.author === undefined || !fits) return;
    const { incarnation, id } = host;
    this.#discoveries.push({
      id,
      incarnation,
      author: evidence.author,
      atMs: this.#world.scheduler.nowMs,
    });
  }

  /** Records that ordered evidence convicted a writer at this host. */
  convicted(host: HostInfo, evidence: ProvenOffence): void {
    this.evidence(host, evidence);
    const key = `${host.id} ${evidence.author}`;
    if (!this.#convictedMs.has(key)) this.#convictedMs.set(key, this.#world.scheduler.nowMs);
  }

  /**
   * I16: evidence that a healed host found convicts at all healed hosts, within ten seconds of its discovery or of the
   * healing, whichever is later. Evidence from an earlier incarnation does not count: the host may have forgotten it.
   * Returns whether no conviction is outstanding.
   */
  checkConvictions(hosts: readonly HostInfo[], healedMs: number): boolean {
    const { nowMs } = this.#world.scheduler;
    const withinMs = convictedWithinMs + (this.#world.plan.stress?.slackMs ?? 0);
    let isSettled = true;
    for (const { id, incarnation, author, atMs } of this.#discoveries) {
      if (!hosts.some((host) => host.id === id && host.incarnation === incarnation)) continue;
      for (const host of hosts) {
        const convictedMs = this.#convictedMs.get(`${host.id} ${author}`);
        const tookMs = (convictedMs ?? nowMs) - Math.max(atMs, healedMs);
        isSettled &&= convictedMs !== undefined;
        this.slowestProofMs = Math.max(this.slowestProofMs, tookMs);
        if (tookMs > withinMs)
          this.fail(
            "I16",
            `${host.id} has no evidence against w${author} after ${tookMs} ms, ${id} has`,
          );
      }
    }
    return isSettled;
  }

  /** I15: no honest host bans an honest writer. */
  disconnected(host: HostInfo, peer: Author, code: string): void {
    this.#world.sometimes(`disconnected: ${code.split(":")[0]}`);
    if (host.isHonest && !this.#world.isByzantine(peer))
      this.fail("I15", `${host.id} banned the honest writer ${peer}: ${code}`);
  }

  sent(host: WriterInfo, frame: Uint8Array): void {
    const { id, author } = host;
    const hadDiskFault = this.#world.hadDiskFault(host);
    this.#signing.sent({ id, keys: `w${author}`, author, hadDiskFault }, frame);
  }

  /**
   * I7: everything that a host sent is on its disk, or the host knows that it may not sign. I26: it can prove what
   * it knows to be certified.
   */
  recovered(host: WriterInfo, recovery: HostRecovery): void {
    if (!host.isHonest) return;
    const [proven, certified] = [host.head?.due.size ?? 0, recovery.certified?.size ?? 0];
    if (proven < certified)
      this.fail(
        "I26",
        `${host.id} knows that ${certified} leaves are certified, and proves ${proven}`,
      );
    if (host.head !== undefined && !isCosigned(host.head.note, this.#world))
      this.fail("I26", `${host.id} has a checkpoint that no quorum cosigned`);
    if (recovery.maySign) return this.#checkRemembered(host, recovery);
    this.#world.sometimes("a host that may not sign after a restart");
    if (this.#world.hadDiskFault(host)) this.#signing.onGuardLost(host.id);
  }

  #checkRemembered(host: WriterInfo, recovery: HostRecovery): void {
    if (this.#world.mayForget(host)) return;
    const sent = this.#signing.sentPosition(host.id);
    const known = lastSignedPosition(recovery, host.author);
    if (known < sent)
      this.fail("I7", `${host.id} sent round ${sent}; its disk knows of ${known} and would sign`);
    const cosigned = this.#signing.cosignedSize(host.id);
    if ((recovery.guard.checkpoint?.size ?? 0) < cosigned)
      this.fail(
        "I7",
        `${host.id} cosigned ${cosigned} leaves; its disk does not know, and would sign`,
      );
  }

  halted(host: HostInfo, error: unknown): void {
    const isOfDisk = error instanceof StorageError;
    if (isOfDisk) this.#world.sometimes(`stopped: ${error.code}`);
    if (host.isHonest && !(isOfDisk && this.#world.hadDiskFault(host)))
      this.fail("I21", `${host.id} stopped: ${describeError(error)}`);
  }

  submitted(host: HostInfo, segment: Segment, ticket: number): void {
    const [message] = segment.kind === messageKinds.application ? messagesOf(segment) : [];
    if (message) this.#tickets.set(`${host.id}/${ticket}`, Buffer.from(message).toString());
    if (host.isHonest) this.#requests.onAccepted(host, segment);
  }

  /** Describes a request that an honest writer has accepted and not ordered, unless that writer has stopped since. */
  get unordered(): string | undefined {
    return this.#requests.lost;
  }
}
