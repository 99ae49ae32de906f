import type { Model, Offer, Publisher, Release } from "./model.ts";
import { noticeFor } from "./notices.ts";

/** Who may publish what, stated independently of the hosts' rules. */

/** How long a right may outlast its end, since order time lags, milliseconds. */
const lagMs = 30_000;

export function mayWrite({ rights }: Model, publisher: Publisher, tree: string): boolean {
  const { trees = [], untilMs = Number.POSITIVE_INFINITY } = rights.get(publisher) ?? {};
  return trees.includes(tree) && Date.now() < untilMs + lagMs;
}

/** Whether a publisher needs no approval for a tree, and its right does not end. */
export function mayPublishAlone(model: Model, publisher: Publisher, tree: string): boolean {
  const right = model.rights.get(publisher);
  return right?.needs === 1 && right.untilMs === undefined && mayWrite(model, publisher, tree);
}

/** Whether an embargoed release may have to wait for a right, or for the end of a takedown. */
export function mustWait(model: Model, { tree, publisher, files }: Release): boolean {
  const isTakenDown = (text: string): boolean => noticeFor(model, tree, text) !== undefined;
  return !mayPublishAlone(model, publisher, tree) || [...files.values()].some(isTakenDown);
}

function isApproved(model: Model, { tree, submitters, approvers }: Offer): boolean {
  const counts = (signer: Publisher): boolean =>
    (submitters.has(signer) || approvers.has(signer)) && mayWrite(model, signer, tree);
  return [...submitters].some((submitter) => {
    const { group = [], needs = 1 } = model.rights.get(submitter) ?? {};
    return counts(submitter) && group.filter(counts).length >= needs;
  });
}

/** Call this after every change of rights or signatures. */
export function reviewOffers(model: Model): void {
  for (const offer of model.offers) offer.mayAppear ||= isApproved(model, offer);
}

/** Records files that a publisher is about to submit, and whose outcome the step does not wait for. */
export function addOffer(
  model: Model,
  publisher: Publisher,
  content: Pick<Offer, "tree" | "files">,
): Offer {
  const signers = { submitters: new Set([publisher]), approvers: new Set<Publisher>() };
  const offer = { ...content, ...signers, isWaiting: false, mayAppear: false };
  model.offers.push(offer);
  reviewOffers(model);
  return offer;
}
