import { type Author, assert } from "../base/index.ts";
import type { Agreement } from "./agreement.ts";
import type { PbftConfig } from "./config.ts";
import type { VerifyContext } from "./intake.ts";
import type { Aside, PbftMessage } from "./messages.ts";
import { isSigned, type Vote } from "./vote.ts";

/** Returns the first message to a peer: where this host stands, and the peer's latest vote that it knows. */
export function helloTo(
  peer: Author,
  { view, tip, votes }: Agreement,
  { group, epoch, ...aside }: Pick<PbftConfig, "group" | "epoch"> & Aside,
): PbftMessage {
  const { certificate, ...name } = tip;
  assert(certificate !== undefined || tip.view === 0, "only the genesis needs no certificate");
  assert((certificate ?? tip).digest === tip.digest, "a tip comes with its own certificate");
  return {
    type: "hello",
    ...{ group, epoch, view, tip: name, certificate },
    newestOfYou: votes.ballots.newest(peer),
    ...aside,
  };
}

/** Returns this host's newest vote that a peer has, if `self` did sign it. */
export function ownVoteIn(
  { newestOfYou: vote }: Extract<PbftMessage, { type: "hello" }>,
  self: Author,
  { config, verifier }: VerifyContext,
): Vote | undefined {
  return vote?.author === self && isSigned(vote, config, verifier) ? vote : undefined;
}

/** Yields everything in flight that a peer may have missed while it had no link or lagged behind. */
export function* missedBy(agreement: Agreement, aside: Aside): Generator<PbftMessage> {
  const { leaving, opening, proposals, ownVotes, requests } = agreement;
  assert(leaving === undefined || opening === undefined, "a host waits for a view or is in one");
  for (const { wire } of requests.own) yield { type: "request", wire };
  if (leaving !== undefined) {
    const { certificate, ...change } = leaving;
    yield { type: "view-change", change, certificate, ...aside };
  }
  if (opening !== undefined) yield { type: "opening", opening };
  for (const { batch, vote } of proposals)
    yield { type: "propose", batch: batch.wire, vote, ...aside };
  for (const vote of ownVotes) yield { type: "vote", vote, ...aside };
}
