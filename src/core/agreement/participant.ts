import { assert, type Digest, fail, ok, type Result } from "../base/index.ts";
import { type Signer, sha256, type Verifier } from "../crypto/index.ts";
import {
  type Bundle,
  type Ceremony,
  CeremonyVerifier,
  encodeBundle,
  type IndexedSignature,
  type ProvenValue,
  readBundle,
  type SignedValue,
  signStatement,
  type Vote,
} from "./messages.ts";

/** The outcome for one sender. It is the same for all honest participants. */
export interface CeremonyDecision {
  /** Its value; `undefined` if they agree that it has none. */
  readonly value: Uint8Array | undefined;
  /** The values that it signed, as far as this participant saw them. Two of them prove that it equivocated. */
  readonly signedValues: readonly SignedValue[];
}

/** What a participant knows about the value of one sender. */
interface Instance {
  readonly values: Map<Digest, SignedValue>;
  readonly votes: Map<Digest | null, IndexedSignature[]>;
  /** `null`: it has no value. `undefined`: not decided yet. */
  decided: ProvenValue | null | undefined;
}

/**
 * One participant of a ceremony in which n participants agree on the value of each of them, in synchronous rounds,
 * while f < n/3 are Byzantine (after Dolev and Strong). In round 1 every participant sends its value, and in round 2
 * every participant votes. A quorum of n − f votes decides; no other value can get a quorum. A participant that sees
 * the quorum signs and relays it. From round 3 on it counts only with r − 2 relay signatures. Otherwise a Byzantine
 * participant could withhold it, and reveal it to a single participant in the last round, f + 3.
 *
 * Everything that an honest participant sends in a round must arrive before the others end that round.
 */
export class CeremonyParticipant {
  readonly #ceremony: Ceremony;
  readonly #signer: Signer;
  readonly #verifier: CeremonyVerifier;
  readonly #self: number;
  readonly #instances: readonly Instance[];
  /** What this participant sends in the current round. */
  #outgoing: Pick<Bundle, "values" | "votes" | "proofs">;
  #round = 1;
  #isCutOff = false;
  /** Round → participant → its message. Bound: two rounds, with the first message of each participant. */
  readonly #inbox = new Map<number, Map<number, Bundle>>();

  constructor(
    ceremony: Ceremony,
    { signer, verifier, value }: { signer: Signer; verifier: Verifier; value: Uint8Array },
  ) {
    const { keys, faults } = ceremony;
    assert(keys.length > 3 * faults, "fewer than a third are Byzantine");
    this.#self = keys.indexOf(signer.publicKey);
    assert(this.#self >= 0, "only a participant takes part");
    this.#ceremony = ceremony;
    this.#signer = signer;
    this.#verifier = new CeremonyVerifier(ceremony, verifier);
    this.#instances = keys.map(() => ({ values: new Map(), votes: new Map(), decided: undefined }));
    const signature = this.#sign("value", this.#self, sha256(value));
    const own = { sender: this.#self, bytes: value, signature };
    this.#outgoing = { values: [own], votes: [], proofs: [] };
    this.#addValue(own);
  }

  /** The current round, from 1 on. */
  get round(): number {
    return this.#round;
  }

  /**
   * Whether so few others voted that either messages arrived too late or more than f participants are silent. This
   * participant's decisions are then unreliable: the others may have agreed without it.
   */
  get isCutOff(): boolean {
    return this.#isCutOff;
  }

  /** The message to send to all others in the current round; `undefined` if there is nothing to send. */
  message(): Uint8Array | undefined {
    const { values, votes, proofs } = this.#outgoing;
    if (values.length + votes.length + proofs.length === 0) return undefined;
    const bundle = { from: this.#self, round: this.#round, ...this.#outgoing };
    return encodeBundle(this.#ceremony, this.#signer, bundle);
  }

  /** One decision for each participant, once all are made. The message of the round after that must still be sent. */
  get decisions(): readonly CeremonyDecision[] | undefined {
    const decisions: CeremonyDecision[] = [];
    for (const { decided, values } of this.#instances) {
      if (decided === undefined) return undefined;
      decisions.push({
        value: decided?.value.bytes,
        signedValues: [...values.values()].slice(0, 2),
      });
    }
    return decisions;
  }

  /**
   * Receives another participant's message for this round or the next. Error codes: LATE, and those of {@link readBundle}.
   */
  receive(wire: Uint8Array): Result<undefined> {
    const bundle = readBundle(wire, this.#verifier);
    if (!bundle.ok) return bundle;
    const { from, round } = bundle.value;
    if (round !== this.#round && round !== this.#round + 1)
      return fail(
        "LATE",
        `the message is for round ${round}, but the current round is ${this.#round}`,
      );
    const inbox = this.#inbox.get(round) ?? new Map<number, Bundle>();
    // Only the first message counts, so a sender cannot exhaust memory.
    if (from !== this.#self && !inbox.has(from)) inbox.set(from, bundle.value);
    this.#inbox.set(round, inbox);
    return ok(undefined);
  }

  /** Ends the round, and processes all messages that arrived in it. */
  endRound(): void {
    const bundles = [...(this.#inbox.get(this.#round)?.values() ?? [])];
    this.#inbox.delete(this.#round);
    if (this.#round === 1) this.#endValues(bundles);
    else if (this.#round === 2) this.#endVotes(bundles);
    else this.#endProofs(bundles);
    this.#round++;
  }

  #endValues(bundles: readonly Bundle[]): void {
    for (const { from, values } of bundles)
      for (const value of values) if (value.sender === from) this.#addValue(value);
    const votes = this.#instances.map(({ values }, sender): Vote => {
      const [only = null, other] = values.keys();
      const valueDigest = other === undefined ? only : null;
      return { sender, valueDigest, signature: this.#sign("vote", sender, valueDigest) };
    });
    for (const vote of votes) this.#countVote(this.#self, vote);
    // Relaying one value per sender is enough: if a receiver has a different one, it then has both.
    const values = this.#instances.flatMap((instance) => [...instance.values.values()].slice(0, 1));
    this.#outgoing = { values, votes, proofs: [] };
  }

  #endVotes(bundles: readonly Bundle[]): void {
    for (const { from, values, votes } of bundles) {
      for (const value of new Map(values.map((item) => [item.sender, item])).values())
        this.#addValue(value);
      for (const vote of new Map(votes.map((item) => [item.sender, item])).values())
        this.#countVote(from, vote);
    }
    const { keys, faults } = this.#ceremony;
    this.#isCutOff = bundles.length + 1 < keys.length - faults;
    for (const instance of this.#instances) this.#decide(instance);
    this.#relay(this.#instances);
  }

  #decide(instance: Instance): void {
    const { keys, faults } = this.#ceremony;
    const quorum = keys.length - faults;
    for (const value of instance.values.values()) {
      const votes = instance.votes.get(sha256(value.bytes)) ?? [];
      if (votes.length >= quorum) instance.decided = { value, votes, relays: [] };
    }
    const counts = [...instance.votes].map(([valueDigest, voters]) =>
      valueDigest === null ? 0 : voters.length,
    );
    // All honest votes have arrived, so no participant can have a quorum.
    if (Math.max(0, ...counts) < quorum - faults) instance.decided = null;
  }

  #endProofs(bundles: readonly Bundle[]): void {
    const newlyDecided = bundles.flatMap(({ proofs }) => this.#acceptProofs(proofs));
    if (this.#round === this.#ceremony.faults + 3)
      for (const instance of this.#instances) instance.decided ??= null;
    this.#relay(newlyDecided);
  }

  /** Accepts proofs up to the first invalid one. Its sender is Byzantine, so the rest is not worth verifying. */
  #acceptProofs(proofs: readonly ProvenValue[]): readonly Instance[] {
    const newlyDecided: Instance[] = [];
    for (const received of proofs) {
      const instance = this.#instances[received.value.sender];
      if (instance?.decided !== undefined) continue;
      const proof = this.#verifyProof(received);
      if (instance === undefined || proof === undefined) break;
      this.#addValue(proof.value);
      instance.decided = proof;
      newlyDecided.push(instance);
    }
    return newlyDecided;
  }

  #relay(newlyDecided: readonly Instance[]): void {
    const proofs = newlyDecided.flatMap(({ decided }) => {
      if (decided === null || decided === undefined) return [];
      const { value, votes, relays } = decided;
      const signature = this.#sign("relay", value.sender, sha256(value.bytes));
      return [{ value, votes, relays: [...relays, [this.#self, signature] as const] }];
    });
    const isLast = this.#round === this.#ceremony.faults + 3;
    this.#outgoing = { values: [], votes: [], proofs: isLast ? [] : proofs };
  }

  /**
   * Returns the valid part of a proof, if that suffices. Invalid signatures are dropped: otherwise the proof could
   * reach the limit on signatures, and the others would refuse it once this participant adds its own.
   */
  #verifyProof(received: ProvenValue): ProvenValue | undefined {
    const { keys, faults } = this.#ceremony;
    const { value } = received;
    const subject = value.sender;
    const valueDigest = sha256(value.bytes);
    const relays = this.#verifier.validSignatures(received.relays, {
      kind: "relay",
      subject,
      valueDigest,
    });
    if (relays.length < this.#round - 2 || !this.#verifier.isSignedBySender(value))
      return undefined;
    const votes = this.#verifier.validSignatures(received.votes, {
      kind: "vote",
      subject,
      valueDigest,
    });
    return votes.length < keys.length - faults ? undefined : { value, votes, relays };
  }

  #addValue(value: SignedValue): void {
    if (this.#verifier.isSignedBySender(value))
      this.#instances[value.sender]?.values.set(sha256(value.bytes), value);
  }

  #countVote(voter: number, { sender, valueDigest, signature }: Vote): void {
    const votes = this.#instances[sender]?.votes;
    if (
      !this.#verifier.isSigned([voter, signature], { kind: "vote", subject: sender, valueDigest })
    )
      return;
    votes?.set(valueDigest, [...(votes.get(valueDigest) ?? []), [voter, signature]]);
  }

  #sign(kind: "value" | "vote" | "relay", subject: number, valueDigest: Digest | null): Uint8Array {
    return signStatement(this.#ceremony, this.#signer, { kind, subject, valueDigest });
  }
}
