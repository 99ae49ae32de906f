import type { Author } from "../../src/core/base/index.ts";
import {
  type Action,
  type Ballot,
  type Certified,
  type Header,
  type Proposal,
  type ProvenRoundChange,
  type SignedBallot,
  signVote,
} from "../../src/core/pbft/index.ts";
import type { AgreementModel } from "./agreement-model.ts";

/** Yields every list that takes one item, or none, from each of the lists. */
function* selections<T>([first, ...rest]: readonly (readonly T[])[]): Generator<readonly T[]> {
  if (first === undefined) return yield [];
  for (const tail of selections(rest)) {
    yield tail;
    for (const item of first) yield [item, ...tail];
  }
}

/**
 * The network and the Byzantine writers, given all actions of the honest ones so far. It offers every message that it
 * can assemble, whether or not that is valid: the rules under test must tell them apart.
 */
export class Adversary {
  readonly #model: AgreementModel;
  readonly #sent: readonly Action[];

  constructor(model: AgreementModel, sent: readonly Action[]) {
    this.#model = model;
    this.#sent = sent;
  }

  #sign(author: Author, phase: Ballot["phase"], round: number, { digest }: Header): SignedBallot {
    return signVote({ phase, height: 1, round, digest }, this.#model.contextOf(author));
  }

  /** All honest votes of a phase, and the Byzantine ones for this round and header. */
  ballots(phase: Ballot["phase"], round: number, header: Header): readonly SignedBallot[] {
    const honest = this.#sent.flatMap((action) => (action.type === phase ? action.vote : []));
    const forged = this.#model.byzantine.map((author) => this.#sign(author, phase, round, header));
    return [...forged, ...honest];
  }

  /** Certificates that a header is prepared in a round. Without a quorum, they are short, repeat a vote, or forge one. */
  #certificates(round: number, header: Header): readonly Certified[] {
    const { quorum } = this.#model.config;
    const votes = this.ballots("prepare", round, header).filter(
      (vote) => vote.round === round && vote.digest === header.digest,
    );
    const absent = this.#model.honest.filter((one) => votes.every(({ author }) => author !== one));
    const forged = absent.map((author) => ({ author, signature: new Uint8Array(64) }));
    const lists =
      votes.length >= quorum
        ? [votes]
        : [votes, [...votes, ...votes, ...votes], [...votes, ...forged]];
    const ballot = { phase: "prepare", height: 1, round, digest: header.digest } as const;
    return lists.map((all) => ({
      header,
      certificate: { ...ballot, signatures: all.slice(0, quorum) },
    }));
  }

  /** What it can present as prepared before a round. */
  #claims(round: number): readonly Certified[] {
    const { rounds, values } = this.#model;
    return rounds.slice(0, round).flatMap((earlier) =>
      values
        .slice(0, earlier + 1)
        .flat()
        .flatMap((header) => this.#certificates(earlier, header)),
    );
  }

  /** Every set of round changes for a round. An honest writer's may be from an earlier round. */
  *roundChanges(round: number): Generator<readonly ProvenRoundChange[]> {
    if (round === 0) return yield [];
    const claims = [null, ...this.#claims(round)];
    const forged = this.#model.byzantine.map((author) =>
      claims.map((prepared) => {
        const named = prepared && {
          round: prepared.certificate.round,
          digest: prepared.header.digest,
        };
        const content = { phase: "round-change", height: 1, round, prepared: named } as const;
        return { vote: signVote(content, this.#model.contextOf(author)), prepared };
      }),
    );
    const honest = this.#model.honest.map((author) =>
      this.#sent.flatMap((action) =>
        action.type === "round-change" &&
        action.vote.author === author &&
        action.vote.round <= round
          ? action
          : [],
      ),
    );
    yield* selections<ProvenRoundChange>([...forged, ...honest]);
  }

  /** Every proposal of a header by a Byzantine leader. */
  *proposals(leader: Author, round: number, header: Header): Generator<Proposal> {
    const vote = this.#sign(leader, "prepare", round, header);
    for (const changes of this.roundChanges(round)) {
      const roundChanges = changes.map((change) => change.vote);
      const certificates = changes.flatMap(({ prepared }) => prepared?.certificate ?? []);
      for (const certificate of [null, ...certificates])
        yield { vote, header, roundChanges, certificate };
    }
  }
}
