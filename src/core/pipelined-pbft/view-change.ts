import {
  type Author,
  assert,
  type Digest,
  fail,
  fromHex,
  limits,
  ok,
  type Result,
} from "../base/index.ts";
import {
  digest,
  encode,
  exactBytes,
  fields,
  list,
  natural,
  optional,
  type Shape,
  type Value,
} from "../codec/index.ts";
import { signingBytes, taggedDigest, type Verifier } from "../crypto/index.ts";
import type { PbftConfig } from "./config.ts";
import {
  authorShape,
  certificateShape,
  certificateValue,
  genesisTip,
  isHigher,
  type Tip,
  type VoteCertificate,
  verifyCertificate,
} from "./vote.ts";

/**
 * A view-change message: its author moves to `view`, and from then on votes in no earlier one. `tip` is the highest
 * prepared batch that it knows.
 */
export interface ViewChange {
  readonly view: number;
  readonly tip: Pick<Tip, "view" | "index" | "digest">;
  /**
   * Whether the author may have forgotten votes, which no host can rule out. Releases up to 0.3.0 set it only during a
   * recovery, and without it they convict a writer whose tip is below one of its votes.
   */
  readonly isReturning: boolean;
  readonly author: Author;
  readonly signature: Uint8Array;
}

/** Bytes that a view change signs. */
export function viewChangeBytes(
  { group, epoch }: Pick<PbftConfig, "group" | "epoch">,
  { view, tip, isReturning }: Pick<ViewChange, "view" | "tip" | "isReturning">,
): Uint8Array {
  const content = encode([
    fromHex(group),
    epoch,
    view,
    tip.view,
    tip.index,
    fromHex(tip.digest),
    isReturning ? 1 : 0,
  ]);
  return signingBytes("view-change", taggedDigest("view-change", content));
}

/** Whether the view change's author signed it and is a writer of the committee. */
export function isViewChangeSigned(
  change: ViewChange,
  config: PbftConfig,
  verifier: Verifier,
): boolean {
  const key = config.keys[change.author];
  return (
    key !== undefined && verifier.verify(key, viewChangeBytes(config, change), change.signature)
  );
}

export function viewChangeValue(change: ViewChange): Value {
  assert(change.signature.length === 64, "a signature has 64 bytes");
  const { view, tip, isReturning, author, signature } = change;
  return [view, tip.view, tip.index, fromHex(tip.digest), isReturning ? 1 : 0, author, signature];
}

export const viewChangeShape: Shape<ViewChange> = (value, what) => {
  const [view, tipView, index, batch, isReturning, author, signature] = fields(7)(value, what);
  return {
    view: natural(2 ** 32 - 1)(view, `${what}.view`),
    tip: {
      view: natural(2 ** 32 - 1)(tipView, `${what}.tip.view`),
      index: natural()(index, `${what}.tip.index`),
      digest: digest(batch, `${what}.tip.digest`),
    },
    isReturning: natural(1)(isReturning, `${what}.isReturning`) === 1,
    author: authorShape(author, `${what}.author`),
    signature: exactBytes(64)(signature, `${what}.signature`),
  };
};

/**
 * A new-view message. It proves on which batch a view builds: the view changes of a quorum, and the certificate of the
 * highest tip among them.
 */
export interface NewView {
  readonly view: number;
  readonly changes: readonly ViewChange[];
  readonly certificate: VoteCertificate | undefined;
}

export function newViewValue({ view, changes, certificate }: NewView): Value {
  return [
    view,
    changes.map(viewChangeValue),
    certificate === undefined ? null : certificateValue(certificate),
  ];
}

export const newViewShape: Shape<NewView> = (value, what) => {
  const [view, changes, certificate] = fields(3)(value, what);
  return {
    view: natural(2 ** 32 - 1)(view, `${what}.view`),
    changes: list(viewChangeShape, limits.committeeWritersMax)(changes, `${what}.changes`),
    certificate: optional(certificateShape)(certificate, `${what}.certificate`) ?? undefined,
  };
};

/** Returns the highest tip that the view changes name; `undefined` if there are none. */
export function highestTip(changes: readonly ViewChange[]): ViewChange["tip"] | undefined {
  return changes
    .map(({ tip }) => tip)
    .reduce<ViewChange["tip"] | undefined>(
      (best, tip) => (best === undefined || isHigher(tip, best) ? tip : best),
      undefined,
    );
}

/**
 * Verifies a new-view message and returns the batch on which its view builds. A quorum prepared every accepted batch,
 * and an honest writer of that quorum is among those that sent view changes. So the highest tip is the last accepted
 * batch or descends from it. Error codes: NOT_JUSTIFIED, NO_QUORUM.
 */
export function verifyNewView(
  { view, changes, certificate }: NewView,
  config: PbftConfig,
  verifier: Verifier,
): Result<Tip> {
  const authors = new Set(changes.map(({ author }) => author));
  const isValid =
    authors.size === changes.length &&
    changes.length >= config.quorum &&
    changes.every((change) => change.view === view && isViewChangeSigned(change, config, verifier));
  const highest = highestTip(changes);
  if (!isValid || highest === undefined)
    return fail(
      "NOT_JUSTIFIED",
      `view ${view} lacks valid view changes of ${config.quorum} writers`,
    );
  assert(2 * authors.size > config.keys.length + config.f, "two quorums share an honest writer");
  assert(!changes.some(({ tip }) => isHigher(tip, highest)), "a view builds on the highest tip");
  return verifyTip(highest, certificate, { config, verifier });
}

/** Verifies a tip by its certificate. Error codes: NOT_JUSTIFIED, NO_QUORUM. */
export function verifyTip(
  tip: ViewChange["tip"],
  certificate: VoteCertificate | undefined,
  { config, verifier }: { readonly config: PbftConfig; readonly verifier: Verifier },
): Result<Tip> {
  const genesis = genesisTip(config);
  const isSame = (other: { view: number; index: number; digest: Digest }): boolean =>
    other.view === tip.view && other.index === tip.index && other.digest === tip.digest;
  if (certificate === undefined)
    return isSame(genesis)
      ? ok(genesis)
      : fail("NOT_JUSTIFIED", `no certificate proves that batch ${tip.index} was prepared`);
  if (!isSame(certificate)) return fail("NOT_JUSTIFIED", "the certificate is for another batch");
  const verified = verifyCertificate(certificate, config, verifier);
  return verified.ok ? ok({ ...tip, certificate }) : verified;
}
