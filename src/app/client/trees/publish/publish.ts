import { randomBytes } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";
import {
  CodedError,
  compareText,
  type Digest,
  runToEnd,
  toBase64,
} from "../../../../core/base/index.ts";
import type { Signer } from "../../../../core/crypto/index.ts";
import {
  type Change,
  changesDigest,
  EncodedChanges,
  encodeChanges,
  type SignedUpdate,
  signPolicy,
  signUpdate,
  type UpdateSource,
} from "../../../../core/mirror/index.ts";
import { type Trust, type VerifiedReceipt, verifyReceipt } from "../../../../core/proof/index.ts";
import {
  call,
  changePolicyEndpoint,
  newestUpdateEndpoint,
  updateStatusEndpoint,
  urlAt,
} from "../../../shared/api/index.ts";
import {
  fanOut,
  linkedAbort,
  minBytesPerMs,
  OrderedSelector,
  ServerError,
} from "../../../shared/http/index.ts";
import { agreedRefusal, requestAny, sortByResponsiveness } from "../read/any-server.ts";
import { verifyAcrossEpochs } from "../trust/epoch-trust.ts";
import { EarlyFetches } from "./early-fetches.ts";
import { findChanged, suggestsChange } from "./find-changed.ts";
import { filesByDigest, type LocalLeaf } from "./local-tree.ts";
import type { Plan } from "./plan.ts";
import { policyVersion } from "./policy-version.ts";
import { refuseSecretFiles } from "./private-keys.ts";
import { type Replication, untilStalled } from "./replication.ts";
import { settleTimeoutMs } from "./stepwise-upload.ts";
import { Upload } from "./upload.ts";
import { type PublishProgress, UploadProgress } from "./upload-progress.ts";
import { NotWitnessedError, type WitnessStatus, waitForWitnesses } from "./witnesses.ts";

/** Another publisher changed the same paths first. Nothing of this update was applied. */
export class ConflictError extends Error {
  override readonly name = "ConflictError";
  readonly code = "CONFLICT";
  /** The conflicting paths. */
  readonly paths: readonly string[];
  constructor(tree: string, paths: readonly string[]) {
    const lines = paths.slice(0, 10).map((path) => `\n  ${path}`);
    const more = paths.length > lines.length ? `\n  … and ${paths.length - lines.length} more` : "";
    super(
      `another publisher changed ${paths.length} of these paths in "${tree}" first; nothing was applied:${lines.join("")}${more}\nlook at the newest state (smalti diff, smalti get), then publish again`,
    );
    this.paths = paths;
  }
}

/** The update was ordered, and then refused for a reason other than a conflict. `code` is the outcome in upper case. */
export class RefusedError extends Error {
  override readonly name = "RefusedError";
  readonly code: string;
  constructor(outcome: string) {
    super(`the update was ordered and refused: ${outcome}`);
    this.code = outcome.toUpperCase().replaceAll("-", "_");
  }
}

/** The update is ordered, and takes effect once other publishers have signed it too. */
export class ApprovalNeededError extends Error {
  override readonly name = "ApprovalNeededError";
  readonly code = "APPROVAL_NEEDED";
  /** The update's id, which the other publishers approve. */
  readonly id: Digest;
  /** Number of signatures still needed. */
  readonly missing: number;
  constructor(id: Digest, missing: number) {
    super(
      `${missing} more publisher${missing === 1 ? "" : "s"} must sign the update within a day: smalti publisher approve ${id.slice(0, 16)}`,
    );
    this.id = id;
    this.missing = missing;
  }
}

/** The result of a published update. */
export interface Published {
  /** The receipt as JSON. It can be verified offline with the genesis alone. */
  readonly receipt: unknown;
  /** What the receipt proves. */
  readonly verified: VerifiedReceipt;
  /** The writer that accepted the update. */
  readonly writer: string;
  /** Bytes of content sent, including those sent to writers that failed or were slow. */
  readonly uploadedBytes: number;
}

type Settled = Omit<Published, "uploadedBytes">;

const waitS = 20;
/** Milliseconds between two requests, in case a writer ignores `wait`. */
const receiptPollMs = 100;

/**
 * A writer counts as slow once the receipt takes `factor` times as long as the submission, plus `extraMs` milliseconds.
 * It may be withholding the update or its content from the other writers. That is checked again every `everyMs`
 * milliseconds for as long as they fetch the content at the minimum rate.
 */
const slowWriter = { factor: 4, extraMs: 3000, everyMs: 30_000 };
/** Bytes of a change list that the slowest writer executes per millisecond. */
const executedBytesPerMs = 100;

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
  readonly plan: Pick<Plan, "tree" | "baseHeight" | "changes"> & Partial<Pick<Plan, "bases">>;
  readonly local: ReadonlyMap<string, LocalLeaf>;
  /** External archive against which enough writers must verify the content before the update is published. */
  readonly source?: UpdateSource;
  /** Encoded embargo terms, if the update carries encrypted content or changes its release time. */
  readonly embargo?: Uint8Array;
  /** Whether to publish private keys that are meant to be public, such as test fixtures. Never the key of `signer`. */
  readonly allowPrivateKeys?: boolean;
  /** Milliseconds to keep waiting while too few writers can confirm the content at `source`. Default: 30 s. */
  readonly witnessTimeoutMs?: number;
  /** @deprecated Use `witnessTimeoutMs`. */
  readonly witnessPatienceMs?: number;
  /** Called with the report of every writer, each time they are polled about `source`. */
  readonly onWitnessed?: (rows: readonly WitnessStatus[]) => void;
  readonly onProgress?: (progress: PublishProgress) => void;
  /** Called when a writer's receipt is overdue, before the update is sent to another writer too. */
  readonly onSlowWriter?: (writer: string) => void;
  /** @deprecated Use `onSlowWriter`. */
  readonly onLate?: (writer: string) => void;
}): Promise<Published> {
  const { trust, signer, plan, source, embargo } = options;
  await refuseSecretFiles(plan.changes, options.local, options);
  const changes = encodeChanges(plan);
  const record = {
    group: trust.network.group,
    publisher: signer.publicKey,
    tree: plan.tree,
    changes: { digest: changesDigest(changes), bytes: changes.length },
    nonce: randomBytes(16).toString("hex"),
    ...(source === undefined ? {} : { source }),
    ...(embargo === undefined ? {} : { embargo }),
  };
  const update = signUpdate(record, signer);
  const progress = new UploadProgress(options.onProgress);
  const sizes = sizesOf(plan.changes);
  const upload = new Upload({
    update,
    changes,
    sizes,
    signer,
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
  let changed: Error | undefined;
  const published = await submitWithFailover(
    trust,
    { writers, id, onSlowWriter, bytes: bytesOf(changes, sizes) },
    async (writer, signal) => {
      // No other writer would accept the content either.
      if (changed !== undefined) throw changed;
      const others = writers.filter((other) => other !== writer);
      const earlyFetches = new EarlyFetches({ record: update.record, plan, signer, others });
      await upload
        .sendTo(writer, { early: earlyFetches, signal })
        .finally(() => earlyFetches.stop())
        .catch(async (error: unknown) => {
          if (suggestsChange(error)) changed ??= await findChanged(leaves()).catch(() => undefined);
          throw error;
        });
      if (source !== undefined) {
        const timeoutMs = options.witnessTimeoutMs ?? options.witnessPatienceMs ?? 30_000;
        const { onWitnessed: onSeen } = options;
        const witnessing = {
          id,
          observers: source.observers,
          believed: agreementThreshold(trust, writers),
        };
        await waitForWitnesses({ writers: options.writers, ...witnessing, timeoutMs, onSeen });
      }
    },
  ).catch(async (error: unknown) => {
    throw changed ?? (await findChanged(leaves()).catch(() => undefined)) ?? error;
  });
  progress.enter("done", published.writer);
  const { outcome, conflicts } = published.verified;
  if (outcome === "conflict") throw new ConflictError(plan.tree, conflicts);
  if (outcome !== "published") throw new RefusedError(outcome);
  return { ...published, uploadedBytes: progress.doneBytes };
}

/** Returns digest → size of the distinct blobs of some changes, in the order of their encoded list. */
function sizesOf(changes: readonly Change[]): ReadonlyMap<Digest, number> {
  const sizes = new Map<Digest, number>();
  for (const { leaf } of changes.toSorted((a, b) => compareText(a.path, b.path)))
    if (leaf?.kind === "file") sizes.set(leaf.digest, leaf.size);
  return sizes;
}

/** Size of an update's change list, and of the list and the blobs together. */
interface UpdateBytes {
  readonly list: number;
  readonly total: number;
}

function bytesOf({ length }: Uint8Array, sizes: ReadonlyMap<Digest, number>): UpdateBytes {
  return { list: length, total: [...sizes.values()].reduce((sum, size) => sum + size, length) };
}

/**
 * Submits an update, with its content, that its publisher signed for another group with the same history. Returns the
 * outcome in this group: `published`, `conflict`, …
 */
export async function resubmit(options: {
  readonly trust: Trust;
  readonly writers: readonly string[];
  readonly update: SignedUpdate;
  readonly changes: Uint8Array;
  readonly files: ReadonlyMap<Digest, string>;
}): Promise<string> {
  const { trust, update, changes, files } = options;
  const decoded = runToEnd(new EncodedChanges(changes).read());
  const sizes = sizesOf(decoded.ok ? decoded.value.changes : []);
  const progress = new UploadProgress(undefined);
  const upload = new Upload({ update, changes, sizes, files, bases: new Map(), progress });
  const writers = await sortByResponsiveness(options.writers);
  const { verified } = await submitWithFailover(
    trust,
    { writers, id: update.id, bytes: bytesOf(changes, sizes) },
    (writer, signal) => upload.sendTo(writer, { signal }),
  );
  return verified.outcome;
}

/**
 * Submits a record to one writer after another until there is a receipt. A single writer's refusal may be dishonest, so
 * a refusal counts only if more than f writers agree on it.
 */
async function submitWithFailover(
  trust: Trust,
  {
    writers,
    id,
    onSlowWriter,
    bytes = { list: 0, total: 0 },
  }: {
    readonly writers: readonly string[];
    readonly id: Digest;
    readonly bytes?: UpdateBytes;
    readonly onSlowWriter?: ((writer: string) => void) | undefined;
  },
  submit: (writer: string, signal: AbortSignal) => Promise<void>,
): Promise<Settled> {
  const { writers: committee, quorum } = trust.network;
  const replication: Replication = {
    id,
    totalBytes: bytes.total,
    writers: committee.map(({ http }) => http),
    quorum,
  };
  const timeoutMs = settleTimeoutMs + bytes.list / executedBytesPerMs;
  let submissions = 0;
  const outcome = await fanOut<string, Settled>({
    selector: new OrderedSelector(writers),
    request: async (writer, { signal, onError }) => {
      const startedMs = performance.now();
      await submit(writer, signal);
      const overdueMs = slowWriter.extraMs + slowWriter.factor * (performance.now() - startedMs);
      // One of f + 1 writers is honest, so another would not help.
      const isLast = ++submissions > trust.network.faults.f || writer === writers.at(-1);
      const tryNext = (): void => {
        onSlowWriter?.(writer);
        onError("its receipt is late");
      };
      const watch = linkedAbort(signal);
      const slow = { firstMs: overdueMs, everyMs: slowWriter.everyMs, minBytesPerMs };
      if (!isLast) untilStalled(replication, slow, watch.signal).then(tryNext, () => undefined);
      let isStalled = false;
      const stall = { firstMs: timeoutMs, everyMs: timeoutMs, minBytesPerMs: 0 };
      untilStalled(replication, stall, watch.signal).then(
        () => (isStalled = true),
        () => undefined,
      );
      const waiting = { writer, all: writers, signal, isStalled: () => isStalled };
      return awaitReceipt(trust, waiting, id).finally(() => {
        watch.abort();
        watch.end();
      });
    },
    // The update is ordered already. Another writer could do no more.
    isFinal: (error) => error instanceof NotWitnessedError || error instanceof ApprovalNeededError,
  });
  for (const response of outcome.responses.values()) return response;
  const errors = [...outcome.errors].map(([writer, error]) =>
    error instanceof ServerError
      ? error
      : new CodedError("NO_SERVER", `${writer}: ${causeOf(error)}`),
  );
  const writerErrors = errors.filter((error) => !isNotAWriter(error));
  const refusal = agreedRefusal(writerErrors, agreementThreshold(trust, writers));
  if (refusal) throw refusal;
  const lines = errors.map(({ message }) => `\n  ${message}`);
  throw new CodedError("NO_QUORUM", `no writer accepted the update${lines.join("")}`);
}

function isNotAWriter(error: unknown): boolean {
  return error instanceof ServerError && error.code === "NOT_A_WRITER";
}

function causeOf(error: unknown): string {
  const { cause } = error as { cause?: { code?: string } };
  return cause?.code ?? String(error);
}

/** Returns how many writers must agree so that one of them is honest: f + 1, or all if fewer are given. */
function agreementThreshold({ network }: Trust, writers: readonly string[]): number {
  return Math.min(network.faults.f + 1, writers.length);
}

/**
 * Waits until the outcome of an update is certified, and verifies the receipt. Polls the writer that accepted the
 * update first, then the others in rotation: any of them can supply the receipt, and one that always responds "pending"
 * must not block progress. Throws {@link ApprovalNeededError} once more than f writers report missing signatures.
 */
async function awaitReceipt(
  trust: Trust,
  {
    writer,
    all,
    signal,
    isStalled,
  }: {
    readonly writer: string;
    readonly all: readonly string[];
    readonly signal: AbortSignal;
    readonly isStalled: () => boolean;
  },
  id: Digest,
): Promise<Settled> {
  const servers = [writer, ...all.filter((other) => other !== writer)];
  const missingByServer = new Map<string, number>();
  for (let i = 0; !isStalled(); i++) {
    const server = servers[i % servers.length] ?? writer;
    try {
      const settled = await pollReceipt(trust, server, { id, signal });
      if (typeof settled !== "number") return { ...settled, writer };
      missingByServer.set(server, settled);
    } catch (error) {
      // Errors of other servers say nothing about the writer that accepted the update.
      if (server === writer) throw error;
    }
    const missing = agreedCount([...missingByServer.values()], agreementThreshold(trust, all));
    if (missing > 0) throw new ApprovalNeededError(id, missing);
    await sleep(receiptPollMs, undefined, { signal });
  }
  throw new CodedError(
    "NO_QUORUM",
    `${writer}: ${id} made no progress for ${settleTimeoutMs / 1000} s, but may still be published; see smalti status, and run the same command again`,
  );
}

/** Returns the positive number that occurs at least `times` times, or 0 if there is none. */
function agreedCount(counts: readonly number[], times: number): number {
  const isAgreed = (count: number): boolean =>
    counts.filter((other) => other === count).length >= times;
  return counts.find((count) => count > 0 && isAgreed(count)) ?? 0;
}

/** Returns the verified receipt or, while the server has none, the number of signatures that it reports as missing. */
async function pollReceipt(
  trust: Trust,
  server: string,
  { id, signal }: { readonly id: Digest; readonly signal: AbortSignal },
): Promise<Pick<Published, "receipt" | "verified"> | number> {
  const options = { timeoutMs: (waitS + 10) * 1000, signal };
  const { state, receipt, missingApprovals } = await call(
    server,
    updateStatusEndpoint,
    { id, waitS },
    options,
  );
  if (state !== "settled") return state === "pending" ? missingApprovals : 0;
  const verified = await verifyAcrossEpochs(trust, server, () => verifyReceipt(trust, receipt));
  if (!verified.ok)
    throw new ServerError(
      server,
      200,
      verified.error.code,
      `the receipt does not verify: ${verified.error.detail}`,
    );
  if (verified.value.id !== id)
    throw new ServerError(server, 200, "WRONG_PROOF", "the receipt is for another update");
  return { receipt: withHops(receipt, trust), verified: verified.value };
}

/** Returns the verified receipt of an update. Any server can supply it. Throws NO_SERVER if none has one. */
export async function fetchReceipt(
  trust: Trust,
  servers: readonly string[],
  id: Digest,
): Promise<VerifiedReceipt> {
  const { response } = await requestAny(servers, async (server, signal) => {
    const settled = await pollReceipt(trust, server, { id, signal });
    if (typeof settled !== "number") return settled.verified;
    throw new ServerError(server, 404, "NOT_FOUND", "it has no receipt for this update");
  });
  return response;
}

/**
 * Returns the receipt of the newest update of a tree, and what it proves. Any server can supply it. Throws NO_SERVER if
 * none has one.
 */
export async function fetchNewestReceipt(
  trust: Trust,
  servers: readonly string[],
  tree: string,
): Promise<Pick<Published, "receipt" | "verified">> {
  const { response } = await requestAny(servers, async (server, signal) => {
    const params = { limit: 1, tree };
    const id = await call(server, newestUpdateEndpoint, params, { signal });
    const settled = id === undefined ? 0 : await pollReceipt(trust, server, { id, signal });
    if (typeof settled === "number" || settled.verified.tree !== tree)
      throw new ServerError(
        urlAt(server, newestUpdateEndpoint, params),
        404,
        "NOT_FOUND",
        `it has no receipt for ${tree}`,
      );
    return settled;
  });
  return response;
}

/**
 * Adds the hops (epoch-change proofs) that lead to the receipt's epoch, so that the genesis alone verifies it offline.
 */
function withHops(receipt: unknown, { hops = [] }: Trust): unknown {
  if (hops.length === 0) return receipt;
  return { ...(receipt as object), epochs: hops.map(toBase64) };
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
  const { trust, signer, publisher, name, trees, perHour } = options;
  const writers = await sortByResponsiveness(options.writers);
  const record = {
    group: trust.network.group,
    administrator: signer.publicKey,
    version: await policyVersion(trust, writers),
    publisher,
    name,
    trees,
    perHour,
  };
  const change = signPolicy(record, signer);
  const published = await submitWithFailover(
    trust,
    { writers, id: change.id },
    async (writer, signal) => {
      await call(writer, changePolicyEndpoint, {}, { body: change.wire, signal });
    },
  );
  if (published.verified.outcome !== "published")
    throw new RefusedError(published.verified.outcome);
  return { ...published, uploadedBytes: 0 };
}
