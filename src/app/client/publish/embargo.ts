import { createHash, randomBytes } from "node:crypto";
import { createReadStream } from "node:fs";
import { open } from "node:fs/promises";
import { join } from "node:path";
import { Readable } from "node:stream";
import {
  CodedError,
  codeOf,
  type Digest,
  defined,
  hasCode,
  limits,
} from "../../../core/base/index.ts";
import type { Signer } from "../../../core/crypto/index.ts";
import {
  type Change,
  changesDigest,
  encodeChanges,
  fingerprint,
  type Leaf,
  neverMs,
  newEmbargo,
  releasedMark,
  releasedTreeName,
  rescheduleTerms,
  type SignedUpdate,
  sealedTreeName,
  signUpdate,
} from "../../../core/mirror/index.ts";
import type { Trust, VerifiedHead } from "../../../core/proof/index.ts";
import { call, embargoesEndpoint, type ListedEmbargo } from "../../shared/api/index.ts";
import {
  ciphertextBytes,
  type EmbargoBlob,
  encryptEmbargo,
} from "../../shared/embargo-cipher/index.ts";
import {
  fileChangedError,
  type LocalLeaf,
  scanDirectory,
  toLocalTreeError,
} from "../local/index.ts";
import { MirrorClient, newestHeadIfAny, readAgreedOffset, requestQuorum } from "../verify/index.ts";
import { refuseBeyondBudget } from "./commit-budget.ts";
import type { Plan } from "./plan.ts";
import { refuseSecretFiles } from "./private-keys.ts";
import { publishChanges } from "./publish.ts";
import { RefusedError } from "./publish-errors.ts";
import { agreementThreshold, type Published } from "./receipts.ts";
import { shareRecipients } from "./share-keys.ts";
import type { PublishProgress } from "./upload-progress.ts";

/** The ciphertext is stored as a tree of files of this length, so that it reveals only its total size. */
const partBytes = 64 * 1024 * 1024;
/** Attempts to publish. The shares are encrypted to one committee, so an epoch change during an attempt fails it. */
const attemptsMax = 3;

interface EmbargoOptions {
  readonly trust: Trust;
  readonly writers: readonly string[];
  readonly signer: Signer;
  readonly plan: Pick<Plan, "tree" | "baseHeight" | "changes">;
  readonly local: ReadonlyMap<string, LocalLeaf>;
  /** Release time, POSIX milliseconds. */
  readonly untilMs: number;
  /** An empty directory with space for an encrypted copy of the changed files. The caller removes it. */
  readonly directory: string;
  /** As for {@link publishChanges}. */
  readonly allowPrivateKeys?: boolean;
  readonly onProgress?: (progress: PublishProgress) => void;
}

/** An update with its change list. */
interface UpdateWithChanges {
  readonly update: SignedUpdate;
  readonly list: Uint8Array;
}

function signChanges(
  { trust, signer, plan }: Pick<EmbargoOptions, "trust" | "signer" | "plan">,
  target: { readonly tree: string; readonly changes: readonly Change[] },
): UpdateWithChanges {
  const list = encodeChanges({ baseHeight: plan.baseHeight, ...target });
  const record = {
    group: trust.network.group,
    publisher: signer.publicKey,
    tree: target.tree,
    changes: { digest: changesDigest(list), bytes: list.length },
    nonce: randomBytes(16).toString("hex"),
    embargo: releasedMark,
  };
  return { update: signUpdate(record, signer), list };
}

const partName = (i: number): string => String(i).padStart(6, "0");

/** The plaintext of an embargo: both change lists, and the files of the release. */
interface Plaintext {
  readonly release: UpdateWithChanges;
  readonly removal: UpdateWithChanges;
  readonly all: readonly EmbargoBlob[];
  readonly read: (content: EmbargoBlob) => AsyncIterable<Uint8Array>;
}

/** Plans two updates: the release, and the later removal of its ciphertext. */
function planPlaintext(options: EmbargoOptions, sealedTree: string): Plaintext {
  const release = signChanges(options, options.plan);
  const files = new Map<Digest, { readonly size: number; readonly file: string }>();
  for (const { path, leaf } of options.plan.changes) {
    const file = options.local.get(path)?.file;
    if (leaf?.kind === "file" && file !== undefined)
      files.set(leaf.digest, { size: leaf.size, file });
  }
  const fileContents = [...files].map(([digest, { size }]) => ({ digest, size }));
  for (let parts = 1; ;) {
    const changes = Array.from({ length: parts }, (_, i) => deletion(partName(i)));
    const removal = signChanges(options, { tree: sealedTree, changes });
    const lists = new Map([release, removal].map(({ list }) => [changesDigest(list), list]));
    const all = [...lists]
      .map(([digest, { length: size }]) => ({ digest, size }))
      .concat(fileContents);
    const needed = Math.ceil(ciphertextBytes(all) / partBytes);
    const read = ({ digest, size }: EmbargoBlob): AsyncIterable<Uint8Array> => {
      const list = lists.get(digest);
      return list === undefined
        ? readUnchanged(files.get(digest)?.file ?? "", { digest, size })
        : Readable.from([list]);
    };
    if (needed === parts) return { release, removal, all, read };
    parts = needed;
  }
}

/** Reads a file. Throws LOCAL_CHANGED if it has changed since the directory was scanned. */
async function* readUnchanged(file: string, expected: EmbargoBlob): AsyncGenerator<Uint8Array> {
  const hash = createHash("sha256");
  let size = 0;
  try {
    for await (const piece of createReadStream(file) as AsyncIterable<Uint8Array>) {
      size += piece.length;
      if (size > expected.size) break;
      hash.update(piece);
      yield piece;
    }
  } catch (error) {
    throw toLocalTreeError(file, error);
  }
  if (size !== expected.size || hash.digest("hex") !== expected.digest)
    throw fileChangedError(file);
}

const deletion = (path: string): Change => ({ path, leaf: undefined, expect: "anything" });

/** Writes a stream as files of {@link partBytes}. */
async function writeParts(directory: string, stream: AsyncIterable<Uint8Array>): Promise<void> {
  let part = 0;
  let remaining = 0;
  let file: Awaited<ReturnType<typeof open>> | undefined;
  try {
    for await (const piece of stream)
      for (let offset = 0; offset < piece.length;) {
        if (remaining === 0) {
          await file?.close();
          file = await open(join(directory, partName(part++)), "wx", 0o600);
          remaining = partBytes;
        }
        const { bytesWritten = 0 } =
          (await file?.write(piece, offset, Math.min(remaining, piece.length - offset))) ?? {};
        offset += bytesWritten;
        remaining -= bytesWritten;
      }
  } finally {
    await file?.close();
  }
}

/** A published embargo, which waits for its release time. */
export interface PublishedEmbargo extends Published {
  /** The tree that holds the ciphertext. */
  readonly sealedTree: string;
  /** The update that the embargo releases. */
  readonly release: Digest;
}

/**
 * Publishes changes that appear at a given time. Until then all mirrors store them encrypted, which hides the names and
 * the number of the files. Only the total size is visible.
 */
export async function publishEmbargoed(options: EmbargoOptions): Promise<PublishedEmbargo> {
  const { trust, plan, untilMs, signer } = options;
  await refuseSecretFiles(plan.changes, options.local, options);
  const head = await newestState(trust, options.writers);
  await refuseTimeAhead(trust, head);
  // A plan need not name a height, but the writers refuse an embargo that predates another.
  const baseHeight = plan.baseHeight || (head?.height ?? 0);
  const sealedTree = sealedTreeName(plan.tree, randomBytes(4).toString("hex"));
  const { release, removal, all, read } = planPlaintext(options, sealedTree);
  // The writers learn the size of the release only when it is due.
  await refuseBeyondBudget(options, { changes: plan.changes, bytes: release.list.length });
  const embargo = newEmbargo(randomBytes);
  await writeParts(options.directory, encryptEmbargo(embargo.contentKey, all, read));
  const local = await scanDirectory(options.directory);
  const changes = [...local].map(([path, { leaf }]) => ({ path, leaf, expect: "absent" }) as const);
  for (let attempt = 1; ; attempt++) {
    const recipients = await shareRecipients(trust, options.writers, "embargo");
    const { group, configuration } = trust.network;
    const owner = { group, publisher: signer.publicKey, tree: sealedTree };
    const terms = embargo.terms({ ...owner, untilMs, configuration, recipients }, [
      release.update.wire,
      removal.update.wire,
    ]);
    const sealedPlan = { tree: sealedTree, baseHeight, changes };
    const publishOptions = { ...options, plan: sealedPlan, local, embargo: terms };
    const published = await publishChanges(publishOptions).catch((error: unknown) => {
      if (error instanceof RefusedError && error.code === "REFUSED")
        throw new RefusedError(
          "refused",
          `${plan.tree} has another embargo, or one began or was withdrawn after height ${baseHeight}, perhaps from an earlier run of this command; if you still want this release, run the command again once this lists none for the tree: smalti embargo ls`,
        );
      // The committee has changed in the meantime.
      const hasCommitteeChanged = hasCode(error, "EXPIRED", "OTHER_EPOCH");
      if (!hasCommitteeChanged || attempt === attemptsMax) throw error;
    });
    if (published) return { ...published, sealedTree, release: release.update.id };
  }
}

function newestState(trust: Trust, servers: readonly string[]): ReturnType<typeof newestHeadIfAny> {
  return newestHeadIfAny(new MirrorClient({ trust, servers, marks: "none", maxAgeS: Infinity }));
}

/**
 * Lists the embargoes that at least f + 1 servers report, and so at least one honest server. If fewer servers respond,
 * lists those that all of them report, and throws NO_SERVER if there is none.
 */
export async function listEmbargoes(
  trust: Trust,
  servers: readonly string[],
): Promise<readonly ListedEmbargo[]> {
  const responses = await requestQuorum(servers, (server, signal) =>
    call(server, embargoesEndpoint, {}, { signal }),
  );
  const threshold = agreementThreshold(trust, servers);
  const needed = Math.min(threshold, responses.length);
  const keyOf = ({ id, tree, publisher }: ListedEmbargo): string => `${id} ${tree} ${publisher}`;
  const reports = new Map<string, ListedEmbargo[]>();
  for (const rows of responses)
    for (const [key, report] of new Map(rows.map((row) => [keyOf(row), row])))
      reports.set(key, [...(reports.get(key) ?? []), report]);
  const listed = [...reports.values()].filter(({ length }) => length >= needed).map(mostFrequent);
  if (listed.length > 0 || responses.length >= threshold) return listed;
  throw new CodedError(
    "NO_SERVER",
    "too few servers responded to tell whether there are embargoes; see: smalti status",
  );
}

/**
 * Returns the most frequent report of one embargo's phase, time and `mayAppear`. The first report wins a tie, so a
 * single dishonest server can decide the result unless honest servers that agree outnumber it.
 */
function mostFrequent(rows: readonly ListedEmbargo[]): ListedEmbargo {
  const variants = rows.map(({ phase, untilMs, mayAppear }) => `${phase} ${untilMs} ${mayAppear}`);
  const votes = variants.map((key) => variants.filter((other) => other === key).length);
  return defined(rows[votes.indexOf(Math.max(...votes))], "at least one server listed the embargo");
}

interface EmbargoChangeOptions {
  readonly trust: Trust;
  readonly writers: readonly string[];
  readonly signer: Signer;
  readonly sealedTree: string;
  readonly baseHeight: number;
  /** The files of the tree that holds the ciphertext. */
  readonly leaves: ReadonlyMap<string, Leaf>;
}

/** Publishes changes to a sealed tree. With `untilMs`, they set the end of its embargo. */
function changeSealedTree(
  { sealedTree: tree, baseHeight, leaves, ...rest }: EmbargoChangeOptions,
  changes: readonly Change[],
  untilMs?: number,
): Promise<Published> {
  if (leaves.size === 0)
    throw new CodedError("NOT_FOUND", `${tree} no longer contains encrypted content`);
  const embargo = untilMs === undefined ? {} : { embargo: rescheduleTerms(untilMs) };
  const plan = { tree, baseHeight, changes };
  return publishChanges({ ...rest, plan, local: new Map(), ...embargo });
}

/** Ends an embargo now. */
export function liftEmbargo(options: EmbargoChangeOptions): Promise<Published> {
  // An update needs at least one change, so rewrite a file with its current content. Time 0 has always passed.
  const rewrite = [...options.leaves]
    .slice(0, 1)
    .map(([path, leaf]) => ({ path, leaf, expect: fingerprint(leaf) }));
  return changeSealedTree(options, rewrite, 0);
}

/**
 * Withdraws an embargo, and deletes its ciphertext. Throws NOT_PENDING if the release has an outcome already. Before
 * protocol version 5, the writers do not check that, and `isChecked` is false.
 */
export async function withdrawEmbargo(
  options: EmbargoChangeOptions,
): Promise<Published & { readonly isChecked: boolean }> {
  const changes = [...options.leaves.keys()].map(deletion);
  try {
    return { ...(await changeSealedTree(options, changes, neverMs)), isChecked: true };
  } catch (error) {
    const code = codeOf(error);
    if (code === "MALFORMED_EMBARGO" || code === "MALFORMED")
      return { ...(await changeSealedTree(options, changes)), isChecked: false };
    if (code !== "NOT_PENDING" && code !== "REFUSED") throw error;
  }
  // Normally the embargo itself removes the ciphertext. If it cannot, that would block the tree's next embargo.
  await changeSealedTree(options, changes).catch(() => undefined);
  throw new CodedError(
    "NOT_PENDING",
    `too late to withdraw: the release was published or refused already, or somebody else withdrew it; see: smalti log ${releasedTreeName(options.sealedTree)}`,
  );
}

/** An embargo ends by the network's time, which follows the writers' clocks. Throws CLOCK_WRONG if either is ahead. */
async function refuseTimeAhead(trust: Trust, head: VerifiedHead | undefined): Promise<void> {
  const certifiedMs = Math.max(head?.tsMs ?? 0, 1000 * (head?.leaseS ?? 0), trust.network.startMs);
  const aheadMs = Math.max(certifiedMs - Date.now(), (await readAgreedOffset(trust))?.fromMs ?? 0);
  if (aheadMs > limits.clockAheadMs)
    throw new CodedError(
      "CLOCK_WRONG",
      `the network's time is ${Math.round(aheadMs / 1000)} s ahead of this machine's, so the embargo could end early; nothing was sent. Find the wrong clock with: smalti check`,
    );
}
