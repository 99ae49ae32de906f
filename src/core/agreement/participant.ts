import { assert, type Digest, fail, ok, type Result } from "../base/index.ts";
import { type Signer, sha256, type Verifier } from "../crypto/index.ts";
import {
  type Bundle,
  type Ceremony,
  Judge,
  openBundle,
  type Proven,
  type Signed,
  type SignedValue,
  sealBundle,
  signIn,
  type Vote,
} from "./messages.ts";

/** What all honest participants end with about one of them. */
export interface Decision {
  /** Its value; `undefined` if they agree that it has none. */
  readonly value: Uint8Array | undefined;
  /** What it signed, as far as this participant saw it. Two of them prove that it cheated. */
  readonly said: readonly SignedValue[];
}

/** What a participant knows about the value of one sender. */
interface Instance {
  readonly values: Map<Digest, SignedValue>;
  readonly votes: Map<Digest | null, Signed[]>;
  /** `null`: it has no value. `undefined`: not decided yet. */
  decided: Proven | null | undefined;
}

/**
 * One participant of a ceremony in which n participants agree on the values of all of them, in rounds, while f < n/3
 * cheat (after Dolev and Strong). In round 1 everybody says its value, in round 2 everybody votes. A quorum of n − f votes
 * decides; there is never one for another value. Whoever sees it passes it on, with a signature. From round 3 on it only
 * counts with r − 2 such signatures: otherwise a cheater could hide it, and show it to one of the others in the last round,
 * f + 3.
 *
 * Everything that an honest participant sends in a round must arrive before the others end that round.
 */
export class Participant {
  readonly #ceremony: Ceremony;
  readonly #signer: Signer;
  readonly #judge: Judge;
  readonly #self: number;
  readonly #instances: readonly Instance[];
  /** What it says in the present round. */
  #next: Pick<Bundle, "values" | "votes" | "proofs">;
  #round = 1;
  #isCutOff = false;
  /** Round → participant → what it says. Bound: two rounds, with the first message of each participant. */
  readonly #inbox = new Map<number, Map<number, Bundle>>();

  constructor(
    ceremony: Ceremony,
    { signer, verifier, value }: { signer: Signer; verifier: Verifier; value: Uint8Array },
  ) {
    const { keys, faults } = ceremony;
    assert(keys.length > 3 * faults, "fewer than a third cheat");
    this.#self = keys.indexOf(signer.publicKey);
    assert(this.#self >= 0, "only a participant takes part");
    this.#ceremony = ceremony;
    this.#signer = signer;
    this.#judge = new Judge(ceremony, verifier);
    this.#instances = keys.map(() => ({ values: new Map(), votes: new Map(), decided: undefined }));
    const signature = this.#sign("value", this.#self, sha256(value));
    const own = { sender: this.#self, bytes: value, signature };
    this.#next = { values: [own], votes: [], proofs: [] };
    this.#hear(own);
  }

  /** The present round, from 1 on. */
  get round(): number {
    return this.#round;
  }

  /**
   * Whether so few others voted that messages did not arrive in time, or more than f are silent. Its decisions are then
   * worth nothing: the others may have agreed.
   */
  get isCutOff(): boolean {
    return this.#isCutOff;
  }

  /** What to send to all others in the present round; `undefined` if it has nothing to say. */
  message(): Uint8Array | undefined {
    const { values, votes, proofs } = this.#next;
    if (values.length + votes.length + proofs.length === 0) return undefined;
    const bundle = { from: this.#self, round: this.#round, ...this.#next };
    return sealBundle(this.#ceremony, this.#signer, bundle);
  }

  /** One decision for each participant, once all are made. The message of the round after that must still be sent. */
  get decisions(): readonly Decision[] | undefined {
    const all: Decision[] = [];
    for (const { decided, values } of this.#instances) {
      if (decided === undefined) return undefined;
      all.push({ value: decided?.value.bytes, said: [...values.values()].slice(0, 2) });
    }
    return all;
  }

  /** Takes what another one says in this round or the next. Faults: LATE, and those of a forged message. */
  hear(wire: Uint8Array): Result<undefined> {
    const opened = openBundle(wire, this.#judge);
    if (!opened.ok) return opened;
    const { from, round } = opened.value;
    if (round !== this.#round && round !== this.#round + 1)
      return fail("LATE", `round ${this.#round} has begun, and this is for round ${round}`);
    const inbox = this.#inbox.get(round) ?? new Map<number, Bundle>();
    // Only the first one counts, so nobody can fill the memory.
    if (from !== this.#self && !inbox.has(from)) inbox.set(from, opened.value);
    this.#inbox.set(round, inbox);
    return ok(undefined);
  }

  /** Ends the round, with all that arrived in it. */
  end(): void {
    const bundles = [...(this.#inbox.get(this.#round)?.values() ?? [])];
    this.#inbox.delete(this.#round);
    if (this.#round === 1) this.#endValues(bundles);
    else if (this.#round === 2) this.#endVotes(bundles);
    else this.#endProofs(bundles);
    this.#round++;
  }

  #endValues(bundles: readonly Bundle[]): void {
    for (const { from, values } of bundles)
      for (const value of values) if (value.sender === from) this.#hear(value);
    const votes = this.#instances.map(({ values }, sender): Vote => {
      const [only = null, other] = values.keys();
      const said = other === undefined ? only : null;
      return { sender, said, signature: this.#sign("vote", sender, said) };
    });
    for (const vote of votes) this.#count(this.#self, vote);
    // One value of each sender is enough for the others: with their own, it may be the second.
    const values = this.#instances.flatMap((one) => [...one.values.values()].slice(0, 1));
    this.#next = { values, votes, proofs: [] };
  }

  #endVotes(bundles: readonly Bundle[]): void {
    for (const { from, values, votes } of bundles) {
      for (const value of new Map(values.map((one) => [one.sender, one])).values())
        this.#hear(value);
      for (const vote of new Map(votes.map((one) => [one.sender, one])).values())
        this.#count(from, vote);
    }
    const { keys, faults } = this.#ceremony;
    this.#isCutOff = bundles.length + 1 < keys.length - faults;
    for (const one of this.#instances) this.#decide(one);
    this.#passOn(this.#instances);
  }

  #decide(one: Instance): void {
    const { keys, faults } = this.#ceremony;
    const quorum = keys.length - faults;
    for (const value of one.values.values()) {
      const votes = one.votes.get(sha256(value.bytes)) ?? [];
      if (votes.length >= quorum) one.decided = { value, votes, relays: [] };
    }
    const counts = [...one.votes].map(([said, by]) => (said === null ? 0 : by.length));
    // All honest votes have arrived, so nobody can have a quorum.
    if (Math.max(0, ...counts) < quorum - faults) one.decided = null;
  }

  #endProofs(bundles: readonly Bundle[]): void {
    const news = bundles.flatMap(({ proofs }) => this.#learn(proofs));
    if (this.#round === this.#ceremony.faults + 3)
      for (const one of this.#instances) one.decided ??= null;
    this.#passOn(news);
  }

  /** Takes proofs until one is bad. Honest participants send none of those, so the rest is not worth the time. */
  #learn(proofs: readonly Proven[]): readonly Instance[] {
    const news: Instance[] = [];
    for (const shown of proofs) {
      const one = this.#instances[shown.value.sender];
      if (one?.decided !== undefined) continue;
      const proof = this.#proven(shown);
      if (one === undefined || proof === undefined) break;
      this.#hear(proof.value);
      one.decided = proof;
      news.push(one);
    }
    return news;
  }

  #passOn(news: readonly Instance[]): void {
    const proofs = news.flatMap(({ decided }) => {
      if (decided === null || decided === undefined) return [];
      const { value, votes, relays } = decided;
      const own = this.#sign("relay", value.sender, sha256(value.bytes));
      return [{ value, votes, relays: [...relays, [this.#self, own] as const] }];
    });
    const isLast = this.#round === this.#ceremony.faults + 3;
    this.#next = { values: [], votes: [], proofs: isLast ? [] : proofs };
  }

  /**
   * Returns what is valid of a proof, if that is enough. The rest is dropped: with as many signatures as a message may have,
   * the others would refuse what this participant passes on.
   */
  #proven(shown: Proven): Proven | undefined {
    const { keys, faults } = this.#ceremony;
    const { value } = shown;
    const [of, said] = [value.sender, sha256(value.bytes)];
    const relays = this.#judge.valid(shown.relays, { kind: "relay", of, said });
    if (relays.length < this.#round - 2 || !this.#judge.isSaid(value)) return undefined;
    const votes = this.#judge.valid(shown.votes, { kind: "vote", of, said });
    return votes.length < keys.length - faults ? undefined : { value, votes, relays };
  }

  #hear(value: SignedValue): void {
    if (this.#judge.isSaid(value))
      this.#instances[value.sender]?.values.set(sha256(value.bytes), value);
  }

  #count(by: number, { sender, said, signature }: Vote): void {
    const votes = this.#instances[sender]?.votes;
    if (!this.#judge.isSigned([by, signature], { kind: "vote", of: sender, said })) return;
    votes?.set(said, [...(votes.get(said) ?? []), [by, signature]]);
  }

  #sign(kind: "value" | "vote" | "relay", of: number, said: Digest | null): Uint8Array {
    return signIn(this.#ceremony, this.#signer, { kind, of, said });
  }
}
