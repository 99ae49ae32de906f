import { randomBytes } from "node:crypto";
import { CodedError, type Digest, limits } from "../../../core/base/index.ts";
import {
  type Change,
  changesDigest,
  encodeChanges,
  newDirectories,
  type StageLink,
  stagingTreeName,
} from "../../../core/mirror/index.ts";
import { directoriesAbove, type LocalLeaf } from "../local/index.ts";
import { asEpochTrust } from "../verify/index.ts";
import { publishChanges } from "./publish.ts";
import { ConflictError, RefusedError } from "./publish-errors.ts";
import type { Published } from "./receipts.ts";
import { fetchStagingTerms, type StagingTerms } from "./staging-terms.ts";
import { NotWitnessedError } from "./witnesses.ts";

/** A change, with what its upload needs. */
export interface PlannedChange extends Change {
  /** The local file that has the content. */
  readonly local?: LocalLeaf | undefined;
  /** Published content that probably shares most of its bytes with the file. */
  readonly base?: Digest | undefined;
}

/**
 * The most that one part holds. Mirrors share the content of lists up to that length with one another, and the writers
 * fetch that much content well within `limits.pendingUpdateMs`. With a merge, it fits the smallest budget of a commit.
 */
const partLimits = {
  changes: limits.commitChanges - limits.stageMergeChangesMax,
  listBytes: 1024 * 1024,
  contentBytes: 16 * 1024 ** 3,
};

const partBytesMax = 4 * 1024 * 1024;

/** The options of {@link publishStream}. */
export interface StreamOptions
  extends Omit<Parameters<typeof publishChanges>[0], "plan" | "local" | "embargo"> {
  readonly tree: string;
  /** Height of the state with which the changes were compared. */
  readonly baseHeight: number;
  /**
   * At least one change, each path once. Where a name changes between file and directory, the removals must come before
   * the additions.
   */
  readonly changes: AsyncIterable<PlannedChange> | Iterable<PlannedChange>;
  /** The number of changes, if it is known. An update that is too large for the network is then refused at once. */
  readonly count?: number;
  /** The longest change list of one part, bytes: at most 4 MiB. Default: 1 MiB. */
  readonly partBytes?: number;
  /** Called with the number of changes that are staged so far, after each part. */
  readonly onStaged?: (changes: number) => void;
}

/**
 * Publishes any number of changes in bounded memory. The tree changes at one height, or not at all. A large update is
 * staged in parts first, each of which takes a height of its own. Where the network cannot stage it, it goes as one
 * change list. Throws TOO_LARGE if that list would exceed its limits, USAGE for no changes or an invalid `partBytes`, and
 * otherwise as {@link publishChanges}.
 */
export async function publishStream(options: StreamOptions): Promise<Published> {
  const { partBytes = partLimits.listBytes, count = 0 } = options;
  checkPartBytes(partBytes);
  const trust = asEpochTrust(options.trust);
  const sender = new PartSender({ ...options, trust });
  const withheld = new Withheld();
  let terms: StagingTerms | undefined;
  const fetchTerms = async (): Promise<StagingTerms> => {
    terms ??= await fetchStagingTerms({ ...options, trust, publisher: options.signer.publicKey });
    return terms;
  };
  /** Sends the last list. If that rewrites too much, it stages the first half. */
  const finish = async (changes: readonly PlannedChange[]): Promise<Published> => {
    try {
      return await sender.finish([...withheld.batch.changes, ...changes]);
    } catch (error) {
      const known = canHalve(error, changes) ? await fetchTerms() : undefined;
      if (known?.kind !== "possible") throw error;
      const [first, second] = halves(changes);
      await sender.stage(withheld.filter(first, known.isSigned));
      return finish(second);
    }
  };
  let part = new Batch();
  for await (const change of options.changes) {
    if (!part.hasRoomFor(change, partBytes)) {
      terms = await fetchTerms();
      if (terms.kind === "possible") {
        await sender.stage(withheld.filter(part.changes, terms.isSigned));
        part = new Batch();
      }
    }
    part.add(change);
    if (terms?.kind === "impossible") refuseBeyondOneList(part, count, terms.reason);
    if (withheld.batch.changes.length > 0)
      refuseBeyondOneList(withheld.batch, 0, "the writers must sign so many of its files");
  }
  if (part.changes.length === 0)
    throw new CodedError("USAGE", "there is nothing to publish; pass at least one change");
  return finish(part.changes);
}

/**
 * Whether a list was refused for the directory nodes that it rewrites, and can be split. Only execution knows their size,
 * and nothing else makes a list of this client malformed.
 */
function canHalve(error: unknown, changes: readonly Change[]): boolean {
  return changes.length > 1 && error instanceof RefusedError && error.code === "MALFORMED";
}

function halves<T>(items: readonly T[]): readonly [readonly T[], readonly T[]] {
  return [items.slice(0, items.length >> 1), items.slice(items.length >> 1)];
}

function checkPartBytes(partBytes: number): void {
  if (partBytes >= 1 && partBytes <= partBytesMax) return;
  throw new CodedError("USAGE", `partBytes must be from 1 to ${partBytesMax}, not ${partBytes}`);
}

/** Throws TOO_LARGE if a batch, or `count` changes, do not fit into one change list. */
function refuseBeyondOneList(batch: Batch, count: number, reason: string): void {
  const fits = Math.max(count, batch.changes.length) <= limits.changesMax;
  if (fits && batch.listBytes <= limits.changeListBytesMax) return;
  throw new CodedError(
    "TOO_LARGE",
    `the update exceeds ${limits.changesMax} changes or ${limits.changeListBytesMax / 2 ** 20} MiB of paths and digests, and cannot be sent in parts, because ${reason}. The tree is unchanged; publish fewer paths at once with --files-from`,
  );
}

/** Changes that go into one list. */
class Batch {
  /** Bound: one part, or `changesMax` where an update goes as one list. */
  readonly changes: PlannedChange[] = [];
  /** An upper bound of the length of the encoded list. It starts with the fields before the changes. */
  listBytes = 256;
  #contentBytes = 0;
  /** An upper bound of the directories that it rewrites. */
  #directories = 0;

  #newDirectories({ path }: Change): number {
    return newDirectories(this.changes.at(-1)?.path ?? "", path);
  }

  hasRoomFor(change: Change, listBytesMax: number): boolean {
    return (
      this.changes.length === 0 ||
      (Math.max(this.changes.length + 1, this.#directories + this.#newDirectories(change)) <=
        partLimits.changes &&
        this.listBytes + encodedBytesMax(change) <= listBytesMax &&
        this.#contentBytes + contentBytes(change) <= partLimits.contentBytes)
    );
  }

  add(change: PlannedChange): void {
    this.#directories += this.#newDirectories(change);
    this.changes.push(change);
    this.listBytes += encodedBytesMax(change);
    this.#contentBytes += contentBytes(change);
  }
}

function contentBytes({ leaf }: Change): number {
  return leaf?.kind === "file" ? leaf.size : 0;
}

function encodedBytesMax({ path, leaf, expect }: Change): number {
  const fileBytes = leaf?.kind === "file" ? 46 + (leaf.chunks === undefined ? 0 : 34) : 1;
  const leafBytes = leaf?.kind === "link" ? 5 + Buffer.byteLength(leaf.target) : fileBytes;
  return 4 + Buffer.byteLength(path) + leafBytes + (expect.length === 64 ? 34 : 1);
}

/** The changes that wait for the switch: those that the writers sign, and the additions that need one of them first. */
class Withheld {
  readonly batch = new Batch();
  /** Bound: the removals in `batch`. */
  readonly #removed = new Set<string>();
  /** Bound: the directories above those. */
  readonly #emptied = new Set<string>();

  /** Takes the changes that must wait, and returns the others. */
  filter(changes: readonly PlannedChange[], isSigned: (path: string) => boolean): PlannedChange[] {
    return changes.filter((change) => {
      const { path, leaf } = change;
      if (!isSigned(path) && !(leaf !== undefined && this.#isBlocked(path))) return true;
      this.batch.add(change);
      if (leaf !== undefined) return false;
      this.#removed.add(path);
      for (const directory of directoriesAbove(path)) this.#emptied.add(directory);
      return false;
    });
  }

  #isBlocked(path: string): boolean {
    if (this.#removed.size === 0) return false;
    return this.#emptied.has(path) || directoriesAbove(path).some((up) => this.#removed.has(up));
  }
}

/** Why the hosts refuse a list that opens or continues a stage, by the code of the outcome. */
const stageRefusals: Readonly<Record<string, string>> = {
  EXPIRED:
    "a part waited for a day, an import with witnesses took longer than that, or the earlier parts were dropped after a long pause, a lifted takedown or another large update by this key",
  BUSY: `the network has too many updates in progress, or this key has ${limits.stagesPerPublisherMax} large ones`,
  REFUSED: "this key's grant or a signing rule of the tree changed meanwhile",
};

const busyRetriesMax = 5;

async function retryIfBusy(publish: () => Promise<Published>, retries: number): Promise<Published> {
  try {
    return await publish();
  } catch (error) {
    if (retries === 0 || !(error instanceof RefusedError) || error.code !== "BUSY") throw error;
    return retryIfBusy(publish, retries - 1);
  }
}

/** Sends the lists of one update in turn, and reports their progress as one upload. */
class PartSender {
  readonly #options: StreamOptions;
  /** The writer that took the last part comes first. */
  #writers: readonly string[];
  #stage: StageLink | undefined;
  #stagedChanges = 0;
  #uploadedBytes = 0;

  constructor(options: StreamOptions) {
    this.#options = options;
    this.#writers = options.writers;
  }

  async stage(changes: readonly PlannedChange[]): Promise<void> {
    if (changes.length === 0) return;
    await this.#stagePart(changes).catch(async (error: unknown) => {
      if (!canHalve(error, changes)) throw error;
      for (const half of halves(changes)) await this.stage(half);
    });
  }

  async #stagePart(changes: readonly PlannedChange[]): Promise<void> {
    const { tree, baseHeight, onStaged } = this.#options;
    const stage = this.#stage;
    const name = stage?.name ?? stagingTreeName(tree, randomBytes(4).toString("hex").slice(1));
    const { writer } = await this.#send(name, changes);
    const follows = changesDigest(encodeChanges({ tree: name, baseHeight, changes, stage }));
    this.#stage = { name, follows };
    this.#writers = [writer, ...this.#writers.filter((other) => other !== writer)];
    this.#stagedChanges += changes.length;
    onStaged?.(this.#stagedChanges);
  }

  async finish(changes: readonly PlannedChange[]): Promise<Published> {
    const published = await this.#send(this.#options.tree, changes);
    return { ...published, uploadedBytes: this.#uploadedBytes };
  }

  async #send(tree: string, changes: readonly PlannedChange[]): Promise<Published> {
    const { baseHeight, onProgress, keepOrder = false } = this.#options;
    const stage = this.#stage;
    const before = this.#uploadedBytes;
    const isPart = tree !== this.#options.tree;
    const { local, bases } = contentOf(changes);
    const publish = (): Promise<Published> =>
      publishChanges({
        ...this.#options,
        writers: this.#writers,
        keepOrder: keepOrder || stage !== undefined,
        plan: { tree, baseHeight, changes, bases, stage },
        local,
        onProgress: ({ phase, writer, doneBytes, totalBytes }) =>
          onProgress?.({
            phase: isPart && phase === "done" ? "order" : phase,
            writer,
            doneBytes: before + doneBytes,
            totalBytes: before + totalBytes,
          }),
      });
    // A list that continues a stage is busy only if its commit had too many others.
    const published = await retryIfBusy(publish, stage === undefined ? 0 : busyRetriesMax).catch(
      (error: unknown) => {
        throw isPart || stage !== undefined
          ? explained(error, { isPart, isFirst: stage === undefined })
          : error;
      },
    );
    this.#uploadedBytes += published.uploadedBytes;
    return published;
  }
}

/** Returns the local files and the delta bases of some changes, as {@link publishChanges} takes them. */
export function contentOf(changes: readonly PlannedChange[]): {
  readonly local: ReadonlyMap<string, LocalLeaf>;
  readonly bases: ReadonlyMap<Digest, Digest>;
} {
  const local = new Map<string, LocalLeaf>();
  const bases = new Map<Digest, Digest>();
  for (const { path, leaf, local: file, base } of changes) {
    if (file !== undefined) local.set(path, file);
    if (leaf?.kind === "file" && base !== undefined) bases.set(leaf.digest, base);
  }
  return { local, bases };
}

/** Adds to the error of a part or a switch what differs from an update in one list. */
function explained(
  error: unknown,
  { isPart, isFirst }: { readonly isPart: boolean; readonly isFirst: boolean },
): unknown {
  if (error instanceof ConflictError && !isFirst)
    error.message += `\na large update also conflicts if others change more than ${limits.stageMergeChangesMax} paths of any kind between two of its parts`;
  if (error instanceof NotWitnessedError && isPart)
    error.message +=
      "\nthis is only one part of a large update: the tree stays unchanged until you import again";
  const reason = error instanceof RefusedError ? stageRefusals[error.code] : undefined;
  if (reason === undefined) return error;
  (error as RefusedError).message +=
    `: ${reason}. The tree is unchanged; publish again, which sends only the content that the writers lack`;
  return error;
}
