import { Author, type Digest, defined, fromHex } from "../base/index.ts";
import { digest, encode, fields, natural, type Shape, type Value } from "../codec/index.ts";
import type { BatchPoint } from "../consensus/index.ts";
import { taggedDigest } from "../crypto/index.ts";
import {
  authorShape,
  heightShape,
  type PbftConfig,
  perWriter,
  roundShape,
  timeShape,
} from "./config.ts";

/** A request, as a header names it. */
export interface Part {
  readonly author: Author;
  readonly digest: Digest;
}

/** The value that one height decides. The last header is all that a writer needs to know of earlier heights. */
export interface Header extends BatchPoint {
  readonly prev: Digest;
  readonly tsMs: number;
  /** The round in which it was first proposed. Writers may decide it in different rounds, but agree on this one. */
  readonly round: number;
  readonly proposer: Author;
  /** At most the next request of each writer. */
  readonly parts: readonly Part[];
  /** For each writer, the number of its requests that are ordered up to here. */
  readonly counts: readonly number[];
  /** The last f leaders whose rounds failed, the earliest first. They lead only after all others. */
  readonly demoted: readonly Author[];
}

/** What a leader chooses. The rest of a header follows from its predecessor. */
type LeaderChoice = Pick<Header, "round" | "tsMs" | "parts">;

export function headerValue(header: Omit<Header, "digest">): Value {
  const { index, prev, tsMs, round, proposer, counts, demoted } = header;
  const parts = header.parts.map((part) => [part.author, fromHex(part.digest)]);
  return [index, fromHex(prev), tsMs, round, proposer, parts, counts, demoted];
}

/** Completes a header with its digest. */
export function headerOf(content: Omit<Header, "digest">): Header {
  return { ...content, digest: taggedDigest("batch", encode(headerValue(content))) };
}

const partShape: Shape<Part> = (value, what) => {
  const [author, name] = fields(2)(value, what);
  return { author: authorShape(author, `${what}.author`), digest: digest(name, `${what}.digest`) };
};

export const headerShape: Shape<Header> = (value, what) => {
  const [index, prev, tsMs, round, proposer, parts, counts, demoted] = fields(8)(value, what);
  return headerOf({
    index: heightShape(index, `${what}.index`),
    prev: digest(prev, `${what}.prev`),
    tsMs: timeShape(tsMs, `${what}.tsMs`),
    round: roundShape(round, `${what}.round`),
    proposer: authorShape(proposer, `${what}.proposer`),
    parts: perWriter(partShape)(parts, `${what}.parts`),
    counts: perWriter(natural())(counts, `${what}.counts`),
    demoted: perWriter(authorShape)(demoted, `${what}.demoted`),
  });
};

/** The predecessor of an epoch's first header. */
export function genesisHeader({ batchesBefore, genesisDigest, startMs, keys }: PbftConfig): Header {
  return {
    index: batchesBefore,
    digest: genesisDigest,
    prev: genesisDigest,
    tsMs: startMs,
    round: 0,
    proposer: Author(keys.length - 1),
    parts: [],
    counts: keys.map(() => 0),
    demoted: [],
  };
}

/**
 * The leaders of rounds 0 to n−1 after a header: the writer that follows its proposer, the others, and then the demoted
 * ones. Round 1 skips the leaders of the next heights. A failed round demotes nobody if its header is proposed again, so
 * f faulty neighbours could otherwise fail f²/2 rounds in a row.
 */
function leadersAfter({ proposer, counts, demoted }: Header): readonly Author[] {
  const rotation = counts.map((_, i) => Author((proposer + 1 + i) % counts.length));
  const active = rotation.filter((author) => !demoted.includes(author));
  const skip = Math.max(1, Math.floor((counts.length - 1) / 3));
  return [...active.slice(0, 1), ...active.slice(skip), ...active.slice(1, skip), ...demoted];
}

/** The leader of a round of the height after `last`. */
export function leaderOf(last: Header, round: number): Author {
  return defined(leadersAfter(last)[round % last.counts.length], "every round has a leader");
}

/** Returns the only header after `last` with this round, time and parts. */
export function nextHeader(
  last: Header,
  { round, tsMs, parts }: LeaderChoice,
  { f }: Pick<PbftConfig, "f">,
): Header {
  const proposer = leaderOf(last, round);
  const failed = leadersAfter(last).slice(0, round);
  const demoted = [...last.demoted.filter((author) => !failed.includes(author)), ...failed].filter(
    (author) => author !== proposer,
  );
  const authors = new Set<number>(parts.map(({ author }) => author));
  return headerOf({
    index: last.index + 1,
    prev: last.digest,
    tsMs,
    round,
    proposer,
    parts,
    counts: last.counts.map((count, author) => count + (authors.has(author) ? 1 : 0)),
    demoted: demoted.slice(Math.max(0, demoted.length - f)),
  });
}

/** Whether a header may follow `last`, by the checks that need neither a clock nor its requests. */
export function isValidSuccessor(header: Header, last: Header, config: PbftConfig): boolean {
  const { parts, tsMs } = header;
  const authors = new Set(parts.map(({ author }) => author));
  return (
    tsMs >= last.tsMs &&
    authors.size === parts.length &&
    parts.every(({ author }) => author < config.keys.length) &&
    nextHeader(last, header, config).digest === header.digest
  );
}
