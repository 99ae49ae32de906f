import { randomBytes } from "node:crypto";
import { compareText, type Digest, hasRule, runToEnd, toHex } from "../../../core/base/index.ts";
import type { Signer } from "../../../core/crypto/index.ts";
import {
  type Change,
  type ChangeList,
  changesDigest,
  EncodedChanges,
  encodeChanges,
  isSealedTreeName,
  isStagingTreeName,
  releasedTreeName,
  type SignedUpdate,
  signPolicy,
  signUpdate,
  type UpdateSource,
} from "../../../core/mirror/index.ts";
import type { Trust } from "../../../core/proof/index.ts";
import { call, changePolicyEndpoint } from "../../shared/api/index.ts";
import { filesByDigest, type LocalLeaf } from "../local/index.ts";
import { asEpochTrust, sortByResponsiveness } from "../verify/index.ts";
import { refuseBeyondBudget } from "./commit-budget.ts";
import { findChanged, suggestsChange } from "./find-changed.ts";
import { fetchProtocol } from "./network-protocol.ts";
import type { Plan } from "./plan.ts";
import { policyVersion } from "./policy-version.ts";
import { refuseSecretFiles } from "./private-keys.ts";
import { ApprovalNeededError, ConflictError, RefusedError } from "./publish-errors.ts";
import { agreementThreshold, type Published } from "./receipts.ts";
import { fetchRefusalCause } from "./refusal-cause.ts";
import { submitWithFailover, type UpdateBytes } from "./submit.ts";
import { Upload } from "./upload.ts";
import { type PublishProgress, UploadProgress } from "./upload-progress.ts";
import { type WitnessStatus, waitForWitnesses } from "./witnesses.ts";

/**
 * Publishes changes through the first of `writers` that accepts them. If that writer fails or is slow, the same signed
 * update goes through the next one. Resolves once the change is published and certified, and its receipt is verified.
 *
 * Throws KEY_UNSAFE, before anything is sent, if a file contains a smalti private key. Also throws {@link
 * ConflictError}, {@link RefusedError}, {@link ApprovalNeededError}, NOT_WITNESSED, LOCAL_CHANGED, and NO_QUORUM if no
 * writer accepts the update.
 */
export async function publishChanges(options: {
  readonly trust: Trust;
  readonly writers: readonly string[];
  /** Whether to try `writers` in the given order. By default, a round trip finds those that respond. */
  readonly keepOrder?: boolean;
  readonly signer: Signer;
  readonly plan: Pick<Plan, "tree" | "baseHeight" | "changes"> &
    Partial<Pick<Plan, "bases">> &
    Pick<ChangeList, "stage">;
  readonly local: ReadonlyMap<string, LocalLeaf>;
  /** External archive against which enough writers must verify the content before the update is published. */
  readonly source?: UpdateSource;
  /** Encoded embargo terms, if the update carries encrypted content or changes its release time. */
  readonly embargo?: Uint8Array;
  /** Whether to publish private keys that are meant to be public, such as test fixtures. Never the key of `signer`. */
  readonly allowPrivateKeys?: boolean;
  /** Called before the upload for each file with a private key of another program, such as OpenSSH. Throw to refuse it. */
  readonly onForeignKey?: (path: string, kind: string) => void;
  /** Milliseconds to keep waiting while too few writers can confirm the content at `source`. Default: 30 s. */
  readonly witnessTimeoutMs?: number;
  /** @deprecated Use `witnessTimeoutMs`. */
  readonly witnessPatienceMs?: number;
  /** Called with the report of every writer, each time they are polled about `source`. */
  readonly onWitnessed?: (rows: readonly WitnessStatus[]) => void;
  /** Called as content is sent, and when the update enters a later phase. */
  readonly onProgress?: (progress: PublishProgress) => void;
  /** Called for a writer that has stalled, or is much slower than another. The update goes to another writer too. */
  readonly onSlowWriter?: (writer: string) => void;
  /** @deprecated Use `onSlowWriter`. */
  readonly onLate?: (writer: string) => void;
}): Promise<Published> {
  const { signer, plan } = options;
  const trust = asEpochTrust(options.trust);
  await refuseSecretFiles(plan.changes, options.local, options);
  const changes = encodeChanges(plan);
  await refuseBeyondBudget(options, { changes: plan.changes, bytes: changes.length });
  const update = signChanges(changes, options);
  const progress = new UploadProgress(options.onProgress);
  const sizes = sizesOf(plan.changes);
  const upload = new Upload({
    update,
    changes,
    sizes,
    signer,
    hasOtherWriters: options.writers.length > 1,
    isToSoleWriter: trust.network.writers.length === 1,
    files: filesByDigest(options.local),
    bases: plan.bases ?? new Map(),
    progress,
  });
  const writers =
    options.keepOrder === true ? options.writers : await sortByResponsiveness(options.writers);
  const { id } = update;
  const onSlowWriter = options.onSlowWriter ?? options.onLate;
  const leaves = (): LocalLeaf[] =>
    plan.changes.flatMap(({ path }) => options.local.get(path) ?? []);
  const beforeReceipt = (signal: AbortSignal): Promise<void> =>
    awaitImportCheck(id, { ...options, trust }, signal);
  let changed: Error | undefined;
  const published = await submitWithFailover(
    trust,
    { writers, id, onSlowWriter, beforeReceipt, bytes: bytesOf(changes, sizes) },
    async (writer, attempt) => {
      // No other writer would accept the content either.
      if (changed !== undefined) throw changed;
      await upload.sendTo(writer, attempt).catch(async (error: unknown) => {
        if (suggestsChange(error)) changed ??= await findChanged(leaves()).catch(() => undefined);
        throw error;
      });
    },
  ).catch(async (error: unknown) => {
    if (error instanceof ApprovalNeededError && isSealedTreeName(plan.tree))
      throw new ApprovalNeededError(id, error.missing, { isEmbargo: true });
    throw changed ?? (await findChanged(leaves()).catch(() => undefined)) ?? error;
  });
  progress.enter("done", published.writer);
  requirePublished(published.verified, plan.tree);
  return { ...published, uploadedBytes: progress.doneBytes };
}

type PublishOptions = Parameters<typeof publishChanges>[0];

function signChanges(changes: Uint8Array, options: PublishOptions): SignedUpdate {
  const { trust, signer, plan, source, embargo } = options;
  const record = {
    group: trust.network.group,
    publisher: signer.publicKey,
    tree: plan.tree,
    changes: { digest: changesDigest(changes), bytes: changes.length },
    nonce: randomBytes(16).toString("hex"),
    ...(source === undefined ? {} : { source }),
    ...(embargo === undefined ? {} : { embargo }),
  };
  return signUpdate(record, signer);
}

async function awaitImportCheck(
  id: Digest,
  options: PublishOptions,
  signal: AbortSignal,
): Promise<void> {
  const { trust, writers, source, onWitnessed: onSeen } = options;
  if (source === undefined) return;
  const timeoutMs = options.witnessTimeoutMs ?? options.witnessPatienceMs ?? 30_000;
  const believed = agreementThreshold(trust, writers);
  const { observers } = source;
  await waitForWitnesses({ writers, id, observers, believed, timeoutMs, onSeen, signal });
}

function requirePublished({ outcome, conflicts }: Published["verified"], tree: string): void {
  if (outcome === "conflict")
    throw new ConflictError(isStagingTreeName(tree) ? releasedTreeName(tree) : tree, conflicts);
  if (outcome !== "published") throw new RefusedError(outcome);
}

/** Returns digest → size of the distinct blobs of some changes, in the order of their encoded list. */
function sizesOf(changes: readonly Change[]): ReadonlyMap<Digest, number> {
  const sizes = new Map<Digest, number>();
  for (const { leaf } of changes.toSorted((a, b) => compareText(a.path, b.path)))
    if (leaf?.kind === "file") sizes.set(leaf.digest, leaf.size);
  return sizes;
}

function bytesOf({ length }: Uint8Array, sizes: ReadonlyMap<Digest, number>): UpdateBytes {
  return { list: length, total: [...sizes.values()].reduce((sum, size) => sum + size, length) };
}

/** A signed update with its encoded change list, and the local files that have its content. */
export interface SignedContent {
  readonly update: SignedUpdate;
  readonly changes: Uint8Array;
  readonly files: ReadonlyMap<Digest, string>;
}

/** Sends a signed update with whatever content the writers lack, and waits for its outcome. It needs no key. */
export async function resubmit(
  options: SignedContent & { readonly trust: Trust; readonly writers: readonly string[] },
): Promise<Published> {
  const { trust, update, changes, files } = options;
  const decoded = runToEnd(new EncodedChanges(changes).read());
  const sizes = sizesOf(decoded.ok ? decoded.value.changes : []);
  const progress = new UploadProgress(undefined);
  const upload = new Upload({ update, changes, sizes, files, bases: new Map(), progress });
  const writers = await sortByResponsiveness(options.writers);
  const settled = await submitWithFailover(
    trust,
    { writers, id: update.id, bytes: bytesOf(changes, sizes) },
    (writer, attempt) => upload.sendTo(writer, attempt),
  );
  return { ...settled, uploadedBytes: progress.doneBytes };
}

/**
 * Sets the trees to which a publisher may publish; an empty list revokes all its rights. `signer` is an administrator's
 * key. Resolves once the change is certified. Throws {@link RefusedError}.
 */
export async function changePublisher(options: {
  readonly trust: Trust;
  readonly writers: readonly string[];
  readonly signer: Signer;
  readonly publisher: SignedUpdate["record"]["publisher"];
  readonly name: string;
  readonly trees: readonly string[];
  /** Updates per hour that are accepted from the publisher; `undefined` means the default limit. */
  readonly perHour?: number | undefined;
}): Promise<Published> {
  const { signer, publisher, name, trees, perHour } = options;
  const trust = asEpochTrust(options.trust);
  const writers = await sortByResponsiveness(options.writers);
  // For a stale version, an equal record may be certified already, and its receipt would pass for this one's. A
  // revocation has its nonce in the name, which nothing reads, because that works in every protocol version.
  const isRevocation = trees.length === 0;
  const [version, hasNonce] = await Promise.all([
    policyVersion(trust, writers),
    !isRevocation &&
      fetchProtocol(trust, writers).then((protocol) => hasRule("policyNonces", { protocol })),
  ]);
  const nonce = randomBytes(16);
  const record = {
    group: trust.network.group,
    administrator: signer.publicKey,
    version,
    publisher,
    name: isRevocation ? toHex(nonce) : name,
    trees,
    perHour,
    nonce: hasNonce ? nonce : undefined,
  };
  const change = signPolicy(record, signer);
  const published = await submitWithFailover(
    trust,
    { writers, id: change.id },
    async (writer, attempt) => {
      await call(writer, changePolicyEndpoint, {}, { body: change.wire, ...attempt });
    },
  );
  if (published.verified.outcome !== "published")
    throw new RefusedError(
      published.verified.outcome,
      await fetchRefusalCause(trust, writers, change.id),
    );
  return { ...published, uploadedBytes: 0 };
}
