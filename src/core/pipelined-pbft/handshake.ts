import { type Author, assert } from "../base/index.ts";
import type { Agreement } from "./agreement.ts";
import type { PbftConfig } from "./config.ts";
import type { VerifyContext } from "./intake.ts";
import type { PbftMessage, SenderStatus } from "./messages.ts";
import { primaryOf } from "./view.ts";
import { isSigned, type Slot, type Tip, type Vote } from "./vote.ts";

/**
 * Returns the handshake, the first message to a peer: this host's view and tip, and the peer's latest vote that it has.
 */
export function createHello(
  peer: Author,
  { view, tip, votes }: Agreement,
  { group, epoch, ...status }: Pick<PbftConfig, "group" | "epoch"> & SenderStatus,
): PbftMessage {
  const { certificate, ...name } = tip;
  assert(certificate !== undefined || tip.view === 0, "only the genesis needs no certificate");
  assert((certificate ?? tip).digest === tip.digest, "a tip comes with its own certificate");
  return {
    type: "hello",
    group,
    epoch,
    view,
    tip: name,
    certificate,
    recipientNewest: votes.ballots.newest(peer),
    ...status,
  };
}

/** Returns a vote that a peer sent, if it has a valid signature by `self`. */
export function ownVote(
  vote: Vote | undefined,
  self: Author,
  { config, verifier }: VerifyContext,
): Vote | undefined {
  return vote?.author === self && isSigned(vote, config, verifier) ? vote : undefined;
}

/** The slots for which a verified tip proves a vote of `self`: as one of its quorum, or as the primary of its view. */
export function ownSlotsOf({ certificate }: Tip, self: Author, writers: number): readonly Slot[] {
  if (certificate === undefined) return [];
  const { phase, view, index, votes } = certificate;
  return [
    ...(votes.some(({ author }) => author === self) ? [{ phase, view, index }] : []),
    ...(primaryOf(view, writers) === self ? [{ phase: "prepare", view, index } as const] : []),
  ];
}

/** Yields everything in flight that a peer may have missed while it had no link or lagged behind. */
export function* messagesToResend(
  agreement: Agreement,
  status: SenderStatus,
): Generator<PbftMessage> {
  const { pendingViewChange: viewChange, newView, proposals, ownVotes, requests } = agreement;
  assert(viewChange === undefined || newView === undefined, "a host waits for a view or is in one");
  for (const { wire } of requests.own) yield { type: "request", wire };
  if (viewChange !== undefined) {
    const { certificate, ...change } = viewChange;
    yield { type: "view-change", change, certificate, ...status };
  }
  if (newView !== undefined) yield { type: "new-view", newView };
  for (const { batch, vote } of proposals)
    yield { type: "propose", batch: batch.wire, vote, ...status };
  for (const vote of ownVotes) yield { type: "vote", vote, ...status };
}
