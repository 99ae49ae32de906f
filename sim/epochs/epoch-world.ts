import type { Verdict } from "../../src/core/accountability/index.ts";
import { type Digest, defined, Prng, protocolVersions } from "../../src/core/base/index.ts";
import {
  type CommitteeChange,
  type EpochConfiguration,
  lineageOf,
  type Network,
  networkOf,
  signJoinRequest,
} from "../../src/core/committee/index.ts";
import {
  type AcceptedBatch,
  type Certificate,
  segmentBytes,
} from "../../src/core/consensus/index.ts";
import { readNote, type Signer, type Verifier } from "../../src/core/crypto/index.ts";
import { dag, dagGenesisSettings } from "../../src/core/dag/index.ts";
import { type DueRecord, messageKinds, signChange } from "../../src/core/mirror/index.ts";
import { pbft } from "../../src/core/pbft/index.ts";
import { collector, votingGenesisSettings } from "../../src/core/pipelined-pbft/index.ts";
import { verifyCertified } from "../../src/core/proof/index.ts";
import type { ConsensusName } from "../consensus/plan.ts";
import { countSigners, isCosigned } from "../consensus/signers.ts";
import { SigningChecker } from "../consensus/signing-checker.ts";
import type { EpochCheck, Fail } from "../kernel/checks.ts";
import { createSignatures } from "../kernel/crypto.ts";
import { SimHttp } from "../kernel/http.ts";
import { Lines } from "../kernel/lines.ts";
import { Scheduler } from "../kernel/scheduler.ts";
import { Usage } from "../kernel/usage.ts";
import { EpochHost } from "./epoch-host.ts";
import { EpochLedger, textsOf } from "./epoch-ledger.ts";
import { EpochLinks } from "./epoch-links.ts";
import type { EpochReplayer } from "./epoch-replayer.ts";
import type { EpochNode, EpochWorldContext } from "./epoch-world-context.ts";

const startMs = 1_700_000_000_000;

/** Returns the settings of an algorithm for a committee of `n`. */
export function consensusFor(
  name: ConsensusName,
  n: number,
): ReturnType<typeof votingGenesisSettings> {
  return name === "dag" ? dagGenesisSettings(n) : votingGenesisSettings(name, n);
}

/** Estimates the bytes of a batch: its payload, and a signed header of each writer with a reference to each. */
function sizeOf({ payloads }: AcceptedBatch, { writers: { length } }: Network): number {
  const segments = payloads.flatMap((payload) => payload.segments);
  return segments.reduce((sum, one) => sum + segmentBytes(one), 300 + 100 * length);
}

/** The last epoch of a lost committee, and the log position from which the refounded network continues. */
interface RefoundingPosition {
  readonly epoch: number;
  readonly commit: number;
  readonly size: number;
}

/** A network of many hosts, some of which are the committee of each epoch, with its clock and its invariants. */
export class EpochWorld implements EpochWorldContext {
  readonly scheduler = new Scheduler();
  readonly lines = new Lines(this.scheduler);
  readonly links: EpochLinks = new EpochLinks(this);
  readonly http = new SimHttp({
    scheduler: this.scheduler,
    lines: this.lines,
    paths: this.links.paths,
  });
  readonly random: Prng;
  readonly usage: Usage;
  ignoresHints = false;
  #submittedBytes = 0;
  /** About one copy of all batches so far, bytes. */
  orderedBytes = 0;
  largestBatchBytes = 0;
  readonly genesis: Network;
  readonly hosts: readonly EpochHost[];
  readonly #failed: string[] = [];
  readonly fail: Fail<EpochCheck> = (check, detail) => void this.#failed.push(`${check} ${detail}`);
  readonly #signatures = createSignatures(false);
  #nonce = 0;
  #ticket = 0;
  /** Ticket → message that is not ordered yet, and the host that accepted it. */
  readonly #pending = new Map<
    number,
    { readonly text: string; readonly host: EpochNode; readonly run: number }
  >();
  readonly acknowledged = new Set<string>();
  readonly #runs = new Map<EpochNode, number>();
  readonly #ledger = new EpochLedger(this.fail);
  /** Refounding document → ledger of the second network that it founded. */
  readonly #branches = new Map<Digest, EpochLedger>();
  readonly #lost: RefoundingPosition[] = [];
  readonly #signing = new SigningChecker(this.fail);
  /** A writer that replays its messages of past epochs. */
  replayer: EpochReplayer | undefined;

  /** The checks that have failed, each with its name first. */
  get failed(): readonly string[] {
    return this.#failed;
  }

  /** Number of epochs whose end some host executed. */
  get epochs(): number {
    return this.#ledger.epochs;
  }

  /** Number of messages that some host executed. */
  get executedTexts(): number {
    return this.#ledger.texts;
  }

  constructor(
    seed: number,
    {
      founders = 4,
      others = 4,
      lengthMs = 0,
      consensus = "dag",
      protocol = protocolVersions.newest,
    }: {
      protocol?: number;
      founders?: number;
      others?: number;
      lengthMs?: number;
      consensus?: ConsensusName;
    } = {},
  ) {
    this.random = new Prng(seed);
    this.hosts = Array.from({ length: founders + others }, (_, i) => new EpochHost(this, `h${i}`));
    const network = networkOf(
      {
        name: `epochs ${seed}`,
        timeMs: startMs,
        protocol,
        ...consensusFor(consensus, founders),
        writers: this.hosts.slice(0, founders).map(({ member }) => member),
        administrators: this.administrators.map(({ publicKey }) => publicKey),
        threshold: 2,
        ...(lengthMs === 0 ? {} : { epochMs: lengthMs }),
        publishers: [],
      },
      [dag, pbft, collector],
    );
    if (!network.ok) throw new Error(network.error.detail);
    this.genesis = network.value;
    this.usage = new Usage({
      scheduler: this.scheduler,
      http: this.http,
      hosts: () => this.hosts,
      peers: founders + 2,
      payloadBytes: () => this.#submittedBytes + this.orderedBytes,
      retainedBytesMax: () => 3 * (this.#submittedBytes + this.orderedBytes),
      fail: this.fail,
    });
  }

  /** A push would hide the lack of hints, so it then waits until a host may have nobody to ask. */
  pushesHopsIn({ writers }: Network): boolean {
    const isFounder = ({ name }: { name: string }): boolean =>
      this.genesis.writers.some((founder) => founder.name === name);
    const isTurnover = !writers.every(isFounder) || this.hosts.some((host) => host.isDestroyed);
    return !this.ignoresHints || isTurnover;
  }

  get nowMs(): number {
    return Math.floor(startMs + this.scheduler.nowMs);
  }

  get verifier(): Verifier {
    return this.#signatures.verifier;
  }

  signer(name: string): Signer {
    return this.#signatures.signer(name);
  }

  /** Three administrators. A change needs two of them. */
  get administrators(): readonly Signer[] {
    return [0, 1, 2].map((i) => this.signer(`administrator ${i}`));
  }

  host(name: string): EpochHost {
    return defined(
      this.hosts.find((host) => host.name === name),
      name,
    );
  }

  /** Hosts that run as writers now. */
  get writers(): readonly EpochHost[] {
    return this.hosts.filter(({ writer }) => writer !== undefined);
  }

  /** The honest host that is furthest: in the newest epoch, running if one is, and with the most batches. */
  get newest(): EpochHost {
    const commitOf = ({ machine }: EpochHost): number => machine?.state.commit.index ?? -1;
    const [newest] = this.hosts
      .filter(({ stage, isDestroyed, isHonest }) => stage !== undefined && !isDestroyed && isHonest)
      .sort((a, b) => b.epoch - a.epoch || commitOf(b) - commitOf(a));
    return defined(newest, "a host has started");
  }

  async boot(): Promise<void> {
    for (const { member } of this.hosts.slice(0, this.genesis.writers.length))
      void this.host(member.name).boot();
    await this.run(200);
  }

  run(ms: number): Promise<void> {
    return this.scheduler.run(this.scheduler.nowMs + ms, () => {
      this.usage.check();
      return this.failed.length === 0;
    });
  }

  addressesForJoining(host: EpochNode): readonly string[] {
    const isFounder = this.genesis.writers.some(({ name }) => name === host.name);
    const [writer] = this.random.shuffled(this.writers);
    return isFounder || writer === undefined ? [] : [writer.member.http];
  }

  /** Gives the adversary all keys that a host has, or will have. */
  compromise(name: string): void {
    this.#signatures.compromise(name);
  }

  /** The bytes that a host has received from honest ones. */
  honestBytesTo({ name }: EpochHost): number {
    return this.lines.receivedBytes(name, (sender) => this.host(sender).fate === undefined);
  }

  /** Describes where each host is, for a report. */
  describe(): string {
    const started = this.hosts.filter(({ incarnation }) => incarnation > 0);
    const stateOf = ({ name, epoch, isUp, writer, machine, fate }: EpochHost): string => {
      const role =
        writer === undefined ? "" : writer.vitals.isSigning ? " signs" : " does not sign";
      return `${name} epoch ${epoch}${isUp ? ` commit ${machine?.state.commit.index}${role}` : " down"}${fate === undefined ? "" : ` (${fate})`}`;
    };
    return started.map(stateOf).join(", ");
  }

  later(host: EpochNode, ms: number, run: () => void): void {
    const { incarnation } = host;
    this.scheduler.after(ms, () => {
      if (incarnation === host.incarnation) run();
    });
  }

  startWriter(host: EpochNode): void {
    this.links.connect(host);
  }

  // ── requests ──

  submitToAll(kind: number, wire: Uint8Array): void {
    for (const writer of this.writers) writer.submitControl(kind, wire);
  }

  /** Submits a change through all writers. Two of three administrators must sign it. */
  change(change: CommitteeChange, { signers = 2 } = {}): void {
    const nonce = (++this.#nonce).toString(16).padStart(32, "0");
    const untilMs = this.nowMs + 1_000_000;
    const record = { group: this.genesis.group, nonce, untilMs, change };
    this.submitToAll(
      messageKinds.change,
      signChange(record, this.administrators.slice(0, signers)).wire,
    );
  }

  joinRequestFor({ member, name }: EpochHost): Extract<CommitteeChange, { kind: "add" }>["join"] {
    const key = (role: string) => this.signer(`${name} 0 ${role}`);
    const keys = { node: this.signer(`${name} node`), block: key("block"), cosign: key("cosign") };
    return signJoinRequest(this.genesis.group, member, keys);
  }

  /** Submits a message of at least `bytes` through a writer, by default a random honest one, if that writer accepts it. */
  send(bytes = 0, through?: EpochHost): void {
    const writers = this.writers.filter(({ fate }) => fate === undefined);
    const host = through ?? writers[this.random.below(Math.max(1, writers.length))];
    const ticket = ++this.#ticket;
    this.#submittedBytes += bytes;
    const text = `m${ticket}`;
    if (host?.submit(ticket, text.padEnd(bytes)) === true)
      this.#pending.set(ticket, { text, host, run: this.#runs.get(host) ?? 0 });
  }

  /** Discards everything after the position from which the network is refounded. Other batches may follow it now. */
  discardAfter(position: RefoundingPosition): void {
    this.#lost.push(position);
    for (const text of this.#ledger.truncate(position)) this.acknowledged.delete(text);
    this.#pending.clear();
  }

  /** Hosts that follow this refounding document are in a second network of the same name from there on. */
  branch(document: Digest, position: { readonly commit: number; readonly size: number }): void {
    this.#branches.set(document, this.#ledger.branch(position));
  }

  isSameNetwork(a: EpochNode, b: EpochNode): boolean {
    return this.#ledgerOf(a) === this.#ledgerOf(b);
  }

  #ledgerOf({ stage }: EpochNode): EpochLedger {
    return this.#ledgerIn(stage?.network);
  }

  #ledgerIn(network: Network | undefined): EpochLedger {
    const lineage = network === undefined ? [] : lineageOf(network);
    const documents = lineage.flatMap(({ parent }) => parent?.at.refounded?.document ?? []);
    const branch = documents.map((document) => this.#branches.get(document)).find(Boolean);
    return branch ?? this.#ledger;
  }

  /** Hosts that joined the second network, or are about to. */
  get branchedHosts(): readonly EpochHost[] {
    return this.hosts.filter(({ stage }) => this.#ledgerIn(stage?.newest) !== this.#ledger);
  }

  /** Voids what was submitted through a host that stopped: it no longer has to be ordered. */
  voidSubmissions(host: EpochNode): void {
    this.#runs.set(host, (this.#runs.get(host) ?? 0) + 1);
  }

  /** Messages that are not ordered although their hosts have been running ever since. The replayer may be banned. */
  get unordered(): readonly string[] {
    return [...this.#pending.values()]
      .filter(({ host }) => host !== this.replayer?.host)
      .filter(({ host, run }) => (this.#runs.get(host) ?? 0) === run)
      .map(({ text }) => text);
  }

  // ── invariants ──

  #isHonest(node: EpochNode | undefined): boolean {
    return node !== undefined && node !== this.replayer?.host && this.host(node.name).isHonest;
  }

  checkBan(host: EpochNode, banned: EpochNode, code: string): void {
    if (this.#isHonest(host) && this.#isHonest(banned))
      this.fail("I15", `${host.name} banned the honest writer ${banned.name}: ${code}`);
  }

  checkSent(from: EpochNode, frame: Uint8Array): void {
    const author = from.stage?.self;
    const id = `${from.name} in epoch ${from.epoch}`;
    if (author !== undefined && this.#isHonest(from))
      this.#signing.sent({ id, keys: id, author, hadDiskFault: false }, frame);
  }

  /** More than f distinct writers vouch for the batch, so an honest one does. */
  certificate(host: EpochNode, certificate: Certificate): void {
    if (!this.#isHonest(host)) return;
    const { network } = host;
    const { writers = 0 } =
      countSigners(certificate, { network, signatures: this.#signatures }) ?? {};
    if (writers <= network.faults.f)
      this.fail("I6", `${host.name} keeps a certificate of only ${writers} writers`);
  }

  accused(host: EpochNode, { culprit, detail }: Pick<Verdict, "culprit" | "detail">): void {
    const accused = this.hosts.find(({ member }) => member.nodeKey === culprit);
    if (this.#isHonest(host) && this.#isHonest(accused))
      this.fail("I15", `${host.name} accuses an honest host: ${detail}`);
  }

  /** Whether a host is still in a lost epoch, beyond the refounding position. It will discard everything after that. */
  #isVoid({ epoch }: EpochNode, isBeyond: (position: RefoundingPosition) => boolean): boolean {
    return this.#lost.some((position) => epoch <= position.epoch && isBeyond(position));
  }

  executed(host: EpochNode, batch: AcceptedBatch): void {
    if (this.#isVoid(host, ({ commit }) => batch.index > commit)) return;
    if (this.#ledgerOf(host).executed(host.name, batch)) {
      const bytes = sizeOf(batch, host.network);
      this.orderedBytes += bytes;
      this.largestBatchBytes = Math.max(this.largestBatchBytes, bytes);
    }
    for (const { tickets, segments } of batch.payloads)
      for (const [i, ticket] of tickets.entries()) {
        const pending = this.#pending.get(ticket);
        if (pending?.host !== host) continue;
        if (!textsOf(segments.slice(i, i + 1)).includes(pending.text))
          this.fail("I8", `${host.name} acknowledged ${pending.text} for another message`);
        this.#pending.delete(ticket);
        this.acknowledged.add(pending.text);
      }
  }

  /**
   * A client that knows only the genesis and the epoch-change proofs accepts the checkpoint. Each size has one root in
   * all epochs.
   */
  certified(host: EpochNode, { size, root }: DueRecord, note: string): void {
    if (this.#isVoid(host, (position) => size > position.size)) return;
    this.#ledgerOf(host).certified(host.name, size, root);
    const { network } = host;
    const isCertified = verifyCertified({ network, verifier: this.verifier }, note).ok;
    const hasQuorum = isCosigned(note, { network, signatures: this.#signatures });
    if (!isCertified || !hasQuorum) this.fail("I6", `${note} is not certified`);
    const decoded = readNote(note);
    const startSize = network.parent?.at.size ?? 0;
    if (!decoded.ok || decoded.value.checkpoint.epoch !== network.epoch || size < startSize)
      this.fail("I6", `${host.name} accepted a checkpoint of another epoch`);
  }

  /** No epoch has two successors, and too few administrators change nothing. */
  ended(host: EpochNode, next: EpochConfiguration): void {
    this.#ledgerOf(host).ended(host.name, next);
    const isUnchanged = `${next.administrators}` === `${this.genesis.configuration.administrators}`;
    if (!isUnchanged) this.fail("E-successor", "one administrator of three appointed others");
  }
}
