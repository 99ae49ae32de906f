import { Author, type Digest, limits, Prng } from "../../src/core/base/index.ts";
import { segmentOf } from "../../src/core/consensus/index.ts";
import {
  type Ballot,
  type Certified,
  encodeMessage,
  genesisHeader,
  type Header,
  leaderOf,
  nextHeader,
  type PbftMessage,
  type ProvenRoundChange,
  type RequestName,
  roundChangeWith,
  type SignContext,
  type Status,
  signRequest,
  signVote,
} from "../../src/core/pbft/index.ts";
import type { SimWriter } from "../consensus/sim-writer.ts";
import type { WorldContext } from "../consensus/world-context.ts";
import { type Adversary, interceptOutgoing, randomDigest } from "./adversary.ts";
import { readMessage, signContextOf } from "./pbft-adversaries.ts";
import { PbftObserver } from "./pbft-observer.ts";

/** What the forgers of one world send at most. It only limits the cost of a seed. */
const budget = { bytes: 64 * 2 ** 20, frames: 30_000 };

const types = [
  "status",
  "stored",
  "request",
  "records",
  "proposal",
  "prepare",
  "commit",
  "round-change",
  "decision",
] as const satisfies readonly PbftMessage["type"][];
type Type = (typeof types)[number];

/** One forged message: who signs it, and where its recipient stands. */
interface Strike {
  readonly signer: SignContext;
  readonly victim: Author;
  readonly last: Header;
  readonly round: number;
}

/**
 * The Byzantine writers of one world. They share their keys, and see every frame. Each seed draws the types of message
 * that they forge, the types of genuine ones that they withhold, and the fields of a status that they falsify.
 */
class Coalition {
  readonly #world: WorldContext;
  readonly #random: Prng;
  readonly #seen: PbftObserver;
  readonly #members = new Map<SimWriter, SignContext>();
  readonly #forged: readonly Type[];
  readonly #withheld: readonly Type[];
  /** The honest writers from which they withhold. */
  readonly #shunned: ReadonlySet<number>;
  readonly #falseFields: ReadonlySet<number>;
  readonly #everyMs: number;
  readonly #used = { bytes: 0, frames: 0 };

  constructor(world: WorldContext) {
    const random = new Prng(world.random.next());
    this.#world = world;
    this.#random = random;
    this.#seen = new PbftObserver(world);
    this.#forged = [this.#pick(types), ...types.filter(() => random.chance(0.25))];
    const withholding = this.#pick([0, 0.3, 0.7]);
    this.#withheld = types.filter((type) => type !== "status" && random.chance(withholding));
    const shunning = this.#pick([0.4, 1]);
    this.#shunned = new Set(
      world.network.writers.map(({ index }) => index).filter(() => random.chance(shunning)),
    );
    this.#falseFields = new Set([0, 1, 2, 3, 4, 5, 6, 7, 8, 9].filter(() => random.chance(0.4)));
    this.#everyMs = this.#pick([20, 100, 400]);
    this.#repeat();
  }

  join(writer: SimWriter): void {
    this.#members.set(writer, signContextOf(this.#world, writer.author));
    interceptOutgoing(writer, (frame, peer) => {
      const type = readMessage(frame)?.type;
      return this.#shunned.has(peer) && this.#withheld.some((one) => one === type)
        ? []
        : [{ frame }];
    });
  }

  #pick<T>(items: readonly T[]): T {
    return items[this.#random.below(Math.max(1, items.length))] as T;
  }

  #repeat(): void {
    if (this.#used.bytes > budget.bytes || this.#used.frames > budget.frames) return;
    this.#world.scheduler.after(this.#everyMs, () => {
      for (const [writer, signer] of this.#members) this.#strike(writer, signer);
      this.#repeat();
    });
  }

  #strike(writer: SimWriter, signer: SignContext): void {
    const type = this.#pick(this.#forged);
    const honest = this.#world.writers.filter(({ isHonest }) => isHonest);
    const victims = this.#random.chance(0.5) ? honest : [this.#pick(honest)];
    for (const { author: victim, machine } of victims) {
      if (machine === undefined) continue;
      const { lastCommit, own } = machine.vitals;
      const last = this.#seen.headersAt(lastCommit).at(-1) ?? genesisHeader(signer.config);
      const message = this.#forge(type, { signer, victim, last, round: own["view"] ?? 0 });
      if (message === undefined) continue;
      const frame = encodeMessage(message);
      this.#used.bytes += frame.length;
      this.#used.frames++;
      this.#world.countMisbehaviour("forger");
      this.#world.countMisbehaviour(`forger: ${type}`);
      writer.inject(victim, frame);
    }
  }

  #forge(type: Type, strike: Strike): PbftMessage | undefined {
    switch (type) {
      case "status":
        return this.#status(strike);
      case "stored":
        return { type, ...this.#name(strike, this.#pick(this.#world.network.writers).index) };
      case "request":
        return this.#request(strike);
      case "records":
        return { type, records: this.#seen.records };
      case "proposal":
        return this.#proposal(strike);
      case "prepare":
      case "commit":
        return { type, vote: signVote(this.#ballot(type, strike), strike.signer) };
      case "round-change":
        return {
          type,
          ...this.#roundChange({ ...strike, round: strike.round + this.#pick([1, 1, 2, 9]) }),
        };
      case "decision": {
        const decided = this.#certify(this.#ballot("commit", strike), strike);
        return decided && { type, ...decided };
      }
    }
  }

  /** The name of an author's next request: a real one, or an invented one. */
  #name({ last }: Strike, author: Author): RequestName {
    const number = (last.counts[author] ?? 0) + this.#pick([1, 1, 1, 2]);
    const real = this.#random.chance(0.5)
      ? this.#pick(this.#seen.requestsOf(author, number))
      : undefined;
    return { author, number, digest: real ?? randomDigest(this.#world) };
  }

  #status(strike: Strike): Status | undefined {
    const { signer, victim, last } = strike;
    const genuine = this.#seen.statusOf(signer.self);
    if (genuine === undefined) return undefined;
    const names = this.#world.network.writers.map(({ index }) => this.#name(strike, index));
    const fields: readonly Partial<Status>[] = [
      { stored: names },
      { fetch: { id: this.#used.frames + 1, digests: names.map(({ digest }) => digest) } },
      { served: this.#seen.statusOf(victim)?.fetch?.id ?? 1 },
      { decided: Math.max(0, last.index + this.#pick([-1, 1, 1, 3, 1000])) },
      { received: this.#pick([0, 2 ** 40]) },
      { isRecovering: true },
      { isWaiting: true },
      { clockMs: genuine.clockMs + this.#pick([-86_400_000, -6000, 2000, 86_400_000]) },
      { echo: this.#pick(this.#seen.votesOf(victim, last.index + this.#pick([0, 1]))) ?? null },
      { proposed: this.#pick(this.#seen.ballots("prepare", last.index + 1)) ?? null },
    ];
    const honest = { ...genuine, decided: last.index, fetch: null, served: 0, echo: null };
    return Object.assign(honest, ...fields.filter((_, i) => this.#falseFields.has(i)));
  }

  #request({ signer, last }: Strike): PbftMessage {
    const number = (last.counts[signer.self] ?? 0) + this.#pick([1, 1, 1, 2, 3, 50]);
    const bytes = this.#pick([8, 8, 16_000, 100_000]);
    // Execution ignores these, so the forgers' payload never counts as a client's.
    const length = Math.min(bytes, limits.protocolMessageBytesMax);
    const segments = [segmentOf(200, [Buffer.alloc(length, this.#random.below(3))])];
    const { wire } = signRequest({ number, nonce: new Uint8Array(16), segments }, signer);
    return { type: "request", wire };
  }

  #ballot(phase: Ballot["phase"], { last, round }: Strike): Ballot {
    const height = last.index + this.#pick([1, 1, 1, 1, 2, 5]);
    const digest: Digest =
      this.#pick(this.#seen.headersAt(height))?.digest ?? randomDigest(this.#world);
    return { phase, height, round: Math.max(0, round + this.#pick([0, 0, 0, -1, 1])), digest };
  }

  /** The honest votes for a ballot, with those of all forgers. Without a quorum, some are repeated. */
  #certify(ballot: Ballot, { signer }: Strike): Certified | undefined {
    const header = this.#seen
      .headersAt(ballot.height)
      .find(({ digest }) => digest === ballot.digest);
    const honest = this.#seen
      .ballots(ballot.phase, ballot.height)
      .filter(({ round, digest }) => round === ballot.round && digest === ballot.digest);
    const own = [...this.#members.values()].map((member) => signVote(ballot, member));
    const votes = [...new Map([...own, ...honest].map((vote) => [vote.author, vote])).values()];
    const { quorum } = signer.config;
    if (header === undefined || (votes.length < quorum && this.#random.chance(0.9)))
      return undefined;
    const signatures = [...votes, ...votes, ...votes].slice(0, quorum);
    return { header, certificate: { ...ballot, signatures } };
  }

  #roundChange(strike: Strike): ProvenRoundChange {
    const { last, round, signer } = strike;
    const height = last.index + 1;
    const earlier = {
      ...this.#ballot("prepare", strike),
      height,
      round: this.#random.below(round),
    };
    const prepared = this.#random.chance(0.5) ? this.#certify(earlier, strike) : undefined;
    return roundChangeWith(prepared ?? null, { height, round }, signer);
  }

  #proposal(strike: Strike): PbftMessage | undefined {
    const { signer, last, round } = strike;
    if (leaderOf(last, round) !== signer.self) return undefined;
    const height = last.index + 1;
    const own =
      round === 0
        ? []
        : [...this.#members.values()].map((member) =>
            this.#roundChange({ ...strike, signer: member }),
          );
    const honest = this.#random.shuffled(this.#seen.roundChanges(height, round));
    const changes = [
      ...new Map([...honest, ...own].map((one) => [one.vote.author, one])).values(),
    ].slice(-signer.config.quorum);
    const prepared = this.#pick([null, ...changes.map((change) => change.prepared)]);
    const header = prepared?.header ?? this.#header(strike);
    const vote = signVote(
      { phase: "prepare", height, round, digest: header.digest } as const,
      signer,
    );
    const roundChanges = changes.map((change) => change.vote);
    return {
      type: "proposal",
      vote,
      header,
      roundChanges,
      certificate: prepared?.certificate ?? null,
    };
  }

  #header(strike: Strike): Header {
    const { signer, last, round } = strike;
    const authors = last.counts.map((_, i) => Author(i)).filter(() => this.#random.chance(0.3));
    const parts = authors.map((author) => this.#name(strike, author));
    const nowMs = Math.floor(this.#world.epochMs + this.#world.scheduler.nowMs);
    const tsMs = Math.max(last.tsMs, nowMs + this.#pick([0, 0, 0, -5500, 900, 86_400_000]));
    return nextHeader(last, { round, tsMs, parts }, signer.config);
  }
}

const coalitions = new WeakMap<WorldContext, Coalition>();

/** Makes a writer forge every type of message of PBFT, from what it sees of its victims. It follows no scenario. */
export const forgePbft: Adversary["corrupt"] = (writer, world) => {
  const coalition = coalitions.get(world) ?? new Coalition(world);
  coalitions.set(world, coalition);
  coalition.join(writer);
};
