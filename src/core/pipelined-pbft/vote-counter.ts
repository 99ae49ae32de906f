import { type Author, assert, fail, ok, type Result } from "../base/index.ts";
import type { Verifier } from "../crypto/index.ts";
import type { AgreementOutput } from "./agreement-output.ts";
import { Ballots } from "./ballots.ts";
import type { Batch } from "./batch.ts";
import { isNear, nearMax, type PbftConfig } from "./config.ts";
import { proveDoubleVote } from "./misbehaviour.ts";
import { primaryOf, type View } from "./view.ts";
import { isSigned, type Vote, type VoteCertificate, verifyCertificate } from "./vote.ts";

/** State of the host when a vote arrives. */
export interface VoteContext {
  readonly view: View;
  /** Index of the last accepted batch. */
  readonly accepted: number;
  /** Votes of earlier views than this one are ignored. */
  readonly minView: number;
}

/** Verifies and counts the votes that arrive, and reports writers that vote twice for a slot. */
export class VoteCounter {
  readonly #config: PbftConfig;
  readonly #verifier: Verifier;
  readonly #self: Author;
  readonly #output: AgreementOutput;
  readonly ballots: Ballots;
  /** Certificate of the highest batch that a quorum accepted. */
  committed: VoteCertificate | undefined;

  constructor(
    { config, verifier, self }: { config: PbftConfig; verifier: Verifier; self: Author },
    output: AgreementOutput,
  ) {
    assert(self < config.keys.length, "this host is a writer of the committee");
    this.#config = config;
    this.#verifier = verifier;
    this.#self = self;
    this.#output = output;
    const authors = config.keys.map((_, author) => author as Author);
    this.ballots = new Ballots(authors, config.quorum);
    assert(
      this.ballots.capacity >= authors.length * 2 * nearMax,
      "both votes of every writer for every near batch are kept",
    );
  }

  /** Processes the primary's vote for its own proposal. Error codes: BAD_SIGNATURE, NOT_PRIMARY. */
  onProposal(batch: Batch, vote: Vote, context: VoteContext): Result<undefined> {
    const matchesBatch =
      vote.digest === batch.digest && vote.index === batch.index && vote.phase === "prepare";
    return matchesBatch && vote.author === primaryOf(vote.view, this.#config.keys.length)
      ? this.onVote(vote, context)
      : fail("NOT_PRIMARY", "a proposal comes with the vote of its view's primary");
  }

  /** Processes one vote. Error codes: BAD_SIGNATURE. */
  onVote(vote: Vote, { view, accepted, minView }: VoteContext): Result<undefined> {
    if (!isNear(vote.index, accepted) || vote.view < minView) return ok(undefined);
    // Replayed votes of this host from failed views would evict its current ones, and it would vote twice for a slot.
    if (vote.author === this.#self && vote.view < view.number) return ok(undefined);
    const known = this.ballots.get(vote.author, vote);
    if (known?.digest === vote.digest) return ok(undefined);
    if (!isSigned(vote, this.#config, this.#verifier))
      return fail("BAD_SIGNATURE", `writer ${vote.author} did not sign this vote`);
    if (known !== undefined) {
      this.#output.misbehaviour(proveDoubleVote(this.#config, known, vote));
      return ok(undefined);
    }
    this.ballots.add(vote);
    this.#compareProposals(vote);
    const certificate = this.ballots.certificate(vote);
    if (certificate !== undefined) this.storeCertificate(certificate, view);
    return ok(undefined);
  }

  /**
   * Forwards the primary's vote to a writer that voted for another batch: two different votes of the primary prove that
   * it equivocated.
   */
  #compareProposals({ author, phase, view, index, digest }: Vote): void {
    const primary = primaryOf(view, this.#config.keys.length);
    if (phase !== "prepare" || author === primary) return;
    const primaryVote = this.ballots.get(primary, { phase, view, index });
    if (primaryVote !== undefined && primaryVote.digest !== digest)
      this.#output.forwardVote(primaryVote, author);
  }

  /** Reports writers whose votes in a certificate contradict those stored here, however old both are. */
  compare({ votes, ...point }: VoteCertificate): void {
    assert(votes.length >= this.#config.quorum, "only a verified certificate proves anything");
    for (const vote of votes) {
      const known = this.ballots.get(vote.author, point);
      if (known !== undefined && known.digest !== point.digest)
        this.#output.misbehaviour(proveDoubleVote(this.#config, known, { ...vote, ...point }));
    }
  }

  /** Counts the votes that arrived before their view started. */
  recount(view: View): void {
    assert(view.isActive, "votes are counted again when a view starts");
    for (const author of this.#config.keys.keys())
      for (const vote of [...this.ballots.votesBy(author as Author)]) {
        const certificate = vote.view === view.number && this.ballots.certificate(vote);
        if (certificate) this.storeCertificate(certificate, view);
      }
  }

  /** Processes a certificate: the votes of a quorum. Error codes: NO_QUORUM. */
  onCertificate(
    certificate: VoteCertificate,
    { view, accepted, minView }: VoteContext,
  ): Result<undefined> {
    const { index, phase } = certificate;
    const isKnown =
      phase === "prepare" ? view.prepared.has(index) : this.committed?.index === index;
    if (!isNear(index, accepted) || certificate.view < minView || isKnown) return ok(undefined);
    const verified = verifyCertificate(certificate, this.#config, this.#verifier);
    if (verified.ok) this.storeCertificate(certificate, view);
    return verified;
  }

  /** Stores a certificate. The primary also sends it to writers that do not receive the votes. */
  storeCertificate(certificate: VoteCertificate, view: View): void {
    const { phase, index } = certificate;
    assert(certificate.votes.length >= this.#config.quorum, "a quorum makes a certificate");
    const isCurrentView = certificate.view === view.number;
    if (phase === "commit") {
      if (index <= (this.committed?.index ?? 0)) return;
      this.committed = certificate;
    } else if (!isCurrentView || view.prepared.has(index)) return;
    else view.prepared.set(index, certificate);
    const isPrimary = primaryOf(view.number, this.#config.keys.length) === this.#self;
    if (isPrimary && isCurrentView) this.#output.certificate(certificate);
  }
}
