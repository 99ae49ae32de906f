import type { Prng, PublicKey } from "../../src/core/base/index.ts";
import type { Network } from "../../src/core/committee/index.ts";
import type { Signer } from "../../src/core/crypto/index.ts";
import type { LoadedKey } from "../../src/io/files/index.ts";
import type { HostFault } from "../../testing/network/index.ts";

/** A writer that lies about shares does so at random, or only where a step scripts it. */
export type ShareLie = "shares" | "scripted shares";

/**
 * How a faulty writer lies. With `backdate`, it puts messages into the first blocks after a pause. With `sources`, it lies
 * about hops, commits and snapshots to hosts that catch up.
 */
export type Lie = HostFault | ShareLie | "backdate" | "sources" | "obstructs";

/** The trees that all steps share. */
export const trees: readonly string[] = ["t0", "t1", "t2"];

export interface Publisher {
  readonly file: string;
  readonly signer: Signer;
}

/** What a publisher may write. `needs` of the keys in `group` must sign. */
interface Right {
  readonly trees: readonly string[];
  readonly group: readonly Publisher[];
  readonly needs: number;
  readonly untilMs?: number | undefined;
}

export interface TreeFile {
  readonly tree: string;
  readonly path: string;
  readonly text: string;
}

/** Files that were submitted, and may be published at any time once enough publishers have signed. */
export interface Offer {
  readonly tree: string;
  /** No other step writes these paths. */
  readonly files: ReadonlyMap<string, string>;
  readonly submitters: Set<Publisher>;
  readonly approvers: Set<Publisher>;
  /** Whether its publisher knows that it waits for approvals or further parts. */
  isWaiting: boolean;
  /** Whether the signatures have ever sufficed. */
  mayAppear: boolean;
}

export interface Notice {
  readonly number: number;
  readonly text: string;
  /** `undefined` for a notice of the administrators. */
  readonly trees: readonly string[] | undefined;
  isLifted: boolean;
}

export interface FormerWriter {
  /** The last epoch in which it was a writer. */
  readonly network: Network;
  /** Its place in that committee, from 1 on. */
  readonly index: number;
  readonly nodeKey: LoadedKey;
  readonly blockKey: LoadedKey;
}

export interface SignedText {
  readonly key: PublicKey;
  readonly text: string;
}

/** A release that has not appeared yet. */
export interface Release {
  readonly tree: string;
  readonly publisher: Publisher;
  readonly files: Map<string, string>;
  /** Whether a signing rule covers its first file, and whether the rule's form can sign that. */
  rule?: "signable" | "unsignable" | undefined;
}

export const isShareLie = (lie: Lie | undefined): lie is ShareLie =>
  lie === "shares" || lie === "scripted shares";

/** What a client must be able to read: everything that was acknowledged. It knows nothing of how hosts agree. */
export interface Model {
  /** Tree → path → text. */
  readonly files: Map<string, Map<string, string>>;
  readonly offers: Offer[];
  readonly rights: Map<Publisher, Right>;
  readonly notices: Notice[];
  /** `TREE/PATH` → its text, for the files that a notice has covered. */
  noticed: Map<string, string>;
  /** The trees in which the writers' key signs the files `*.rel`. */
  readonly signedTrees: Set<string>;
  /** `TREE/PATH` → what must have a signature, for as long as that file has this text. */
  readonly signed: Map<string, SignedText>;
  /** Id → a release that waits for its time. */
  readonly embargoes: Map<string, Release>;
  /** Ids of the embargoes whose time has come, and of those among them whose release cannot be signed. */
  readonly lifted: Set<string>;
  readonly stuck: Set<string>;
  /** Ids of the lifted embargoes that had to wait for a right, or for the end of a takedown. */
  readonly delayed: Set<string>;
  /** Index → message. */
  readonly log: Map<number, string>;
  readonly registers: Map<string, string | undefined>;
  /** Registers that may have lost their value with a committee, until somebody reads them. */
  readonly unsure: Set<string>;
  /** Names of the hosts in the committee. */
  writers: readonly string[];
  epoch: number;
  /** Protocol version of the epoch. */
  protocol: number;
  /** Key files of the administrators, and how many must sign. */
  administrators: readonly string[];
  threshold: number;
  /** What the next epoch changes. */
  planned: Pick<Model, "administrators" | "threshold"> | undefined;
  readonly stopped: Set<string>;
  /** Hosts whose clock is wrong. */
  readonly wrongClocks: Set<string>;
  /** Whether a clock was ever wrong. What its host signed then may vouch for the state long after. */
  hadWrongClock: boolean;
  /** Whether the policy names a joint key. */
  hasKey: boolean;
  /** Whether the writers can sign with their joint key: a refounding loses the shares of half of them. */
  holdsKey: boolean;
  /** A writer was away, perhaps when an epoch began. It may have no share of an embargo until the next one. */
  mayLackShares?: boolean;
  /** The network has split: its halves have different futures. */
  isOver: boolean;
  /** Keys of others who may be convicted: hosts that somebody invented, and a former writer that lied. */
  readonly culprits: Set<string>;
  /** The first writer that was replaced, with the keys that it had then. */
  former: FormerWriter | undefined;
  /** Whether a former writer has signed a complaint of protocol version 1, which hosts take for a possible leak. */
  hasFormerComplained?: boolean;
  /** Hosts that lie, as long as they run. */
  readonly liars: ReadonlySet<string>;
  readonly lie: Lie | undefined;
  /** Host → the prefix of its objects, if it keeps its content in the bucket. */
  readonly inBucket: Map<string, string>;
  /** Host → how many of the newest heights it retains, unless it retains all. */
  readonly retention: Map<string, number>;
  /** Hosts that limited their retention later than others. */
  readonly limitedLate: Set<string>;
  /** Writers that lost their data while they retained more heights than any other writer. */
  readonly lostOldest: Set<string>;
  /** Whether any host may have collected garbage. */
  mayCollect: boolean;
  /** Whether hosts erase what is taken down without a delay. */
  erasesAtOnce: boolean;
  /** Updates in parts that have begun, and are not published. */
  unfinishedStages: number;
  /** Whether hosts drop the messages of earlier epochs. */
  dropsHistory: boolean;
  /** A height that has a name → a file there. */
  readonly named: Map<number, TreeFile>;
}

/** Whether all writers are up, honest and on time. Then one of them may fail. */
export const isCalm = ({ stopped, wrongClocks, liars, writers }: Model): boolean =>
  stopped.size === 0 && wrongClocks.size === 0 && !writers.some((name) => liars.has(name));

/** The same, but a writer may lie about shares. Keys and embargoes must work then. */
export const isCalmButForShares = (model: Model): boolean =>
  isCalm(isShareLie(model.lie) ? { ...model, liars: new Set() } : model);

/** Whether the committee bears a liar. Three writers bear a crash only. */
export const mayLie = ({ writers }: Pick<Model, "writers">): boolean => writers.length > 3;

/** Draws one of the writers. */
export const anyWriter = ({ writers }: Pick<Model, "writers">, random: Prng): string =>
  writers[random.below(writers.length)] ?? "";

/** Whether a host wanted all heights, of which the others drop some. `fsck` then reports what it could not fetch. */
export function mayLackPast({ retention, limitedLate }: Model, name: string): boolean {
  return limitedLate.has(name) || (retention.size > 0 && !retention.has(name));
}
