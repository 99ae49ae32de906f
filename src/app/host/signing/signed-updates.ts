import {
  CodedError,
  type Digest,
  defined,
  limits,
  messageOf,
  type PublicKey,
  type Steps,
} from "../../../core/base/index.ts";
import {
  type Change,
  forbiddenPath,
  type KeyRule,
  mayWrite,
  missingApprovals,
  type PendingUpdate,
  type Policy,
  rulesForChanges,
  rulesForPath,
  signatureFilePaths,
  signedSource,
  signingRules,
  updateOf,
} from "../../../core/mirror/index.ts";
import { FairQueue, Limiter, runInSlices } from "../../shared/async/index.ts";
import {
  CancelledError,
  type ContentHashes,
  isUnsignable,
  type Signing,
  signFiles,
  signingWeight,
} from "../../shared/signatures/index.ts";
import { LiveTree } from "./live-tree.ts";
import type { SignerDeps } from "./signer-deps.ts";
import { scheduleSigning } from "./signing-scheduler.ts";
import type { FileSigningDeps, ThresholdPublisher } from "./threshold-publisher.ts";

/**
 * An update keeps its change list and signatures in memory, so its weight grows by one for every so many bytes of its
 * list, and by the {@link signingWeight} of its files.
 */
const listBytesPerWeight = 1_048_576;
/** Updates that may use CPU and disk concurrently: in all, and per publisher. */
const workAtOnce = 8;
const workPerPublisher = 2;

/** Signing of an update restarts after this long without progress, milliseconds. */
const timeoutMs = 180_000;

/** `Release` files per update whose last signatures are watched. Each costs a lookup whenever something is signed. */
const releasesMax = 200;
const pathsPerStep = 1000;

/** An update's weight while it is signed, and how often signing it failed. */
type SchedulingInfo = Pick<
  Parameters<typeof scheduleSigning>[0][number],
  "publisher" | "size" | "failures"
>;

/** Recently abandoned attempts at which a publisher's updates wait. */
const abandonedMax = 16;

interface AbandonedAttempt extends Pick<PendingUpdate, "id" | "publisher"> {
  readonly wasPending: boolean;
  readonly atMs: number;
}

/** Signs the files of pending updates, and publishes each update together with its signatures. */
export class SignedUpdates {
  readonly #deps: SignerDeps;
  readonly #signing: Signing;
  readonly #publisher: ThresholdPublisher;
  readonly #hashes: ContentHashes;
  /** This host's index among the writers. */
  readonly #self: number;
  /** Updates that are being signed. Bound: one per waiting update, `pendingUpdatesMax`; removed afterwards. */
  readonly #inProgress = new Set<Digest>();
  /** The updates that the scheduler chose. Bound: 32 pending updates and one large one; recomputed at each poll. */
  #scheduled: ReadonlySet<Digest> = new Set();
  /** Bound: one per waiting update, `pendingUpdatesMax`; removed with it. */
  readonly #schedulingInfo = new Map<Digest, SchedulingInfo>();
  readonly #workLimiter = new Limiter(workAtOnce, Number.POSITIVE_INFINITY);
  readonly #workQueue = new FairQueue<PublicKey>(workPerPublisher);
  /**
   * Why the files of an update cannot be signed, and the policy under which that is final. Bound: one per pending
   * update, `pendingUpdatesMax`; removed with it.
   */
  readonly #problems = new Map<Digest, { readonly why?: string; readonly finalBy?: Policy }>();
  /** Bound: the attempts that were cancelled within `signingAbandonedMs`. */
  #abandoned: AbandonedAttempt[] = [];

  constructor(deps: SignerDeps, { signing, publisher, hashes }: FileSigningDeps) {
    this.#deps = deps;
    this.#hashes = hashes;
    const { network, nodeKey } = deps;
    this.#self = network.writers.findIndex((writer) => writer.nodeKey === nodeKey.publicKey);
    this.#signing = signing;
    this.#publisher = publisher;
  }

  signingProblem(id: Digest): string | undefined {
    return this.#problems.get(id)?.why;
  }

  /** Starts signing the scheduled updates that wait for signatures. */
  poll(): void {
    const { pending, policy } = this.#deps.role.state;
    for (const id of this.#problems.keys()) if (!pending.has(id)) this.#problems.delete(id);
    for (const id of this.#schedulingInfo.keys())
      if (!pending.has(id)) this.#schedulingInfo.delete(id);
    const sinceMs = performance.now() - limits.signingAbandonedMs;
    this.#abandoned = this.#abandoned.filter(({ atMs }) => atMs > sinceMs);
    const due = [...pending.values()].filter(
      (update) => this.#problems.get(update.id)?.finalBy !== policy && this.#isDue(update),
    );
    this.#scheduled = scheduleSigning(
      due.map((update) => ({ ...this.#infoFor(update), id: update.id })),
    );
    for (const update of due)
      if (this.#scheduled.has(update.id) && this.#mayStart(update)) void this.#start(update);
  }

  /** An abandoned attempt leaves requests open, in slots that all publishers under a key share. */
  #mayStart({ id, publisher }: PendingUpdate): boolean {
    if (this.#inProgress.has(id)) return false;
    // A writer that lags also abandons the updates that the others have signed.
    const abandoned = this.#abandoned.filter(
      (one) =>
        one.publisher === publisher &&
        (one.wasPending || this.#deps.archive.outcome(one.id)?.outcome !== "published"),
    );
    return abandoned.length < abandonedMax;
  }

  #infoFor({ id, wire, publisher }: PendingUpdate): SchedulingInfo {
    const known = this.#schedulingInfo.get(id);
    if (known !== undefined) return known;
    const info = { publisher, size: listWeight(wire), failures: 0 };
    this.#schedulingInfo.set(id, info);
    return info;
  }

  /** Notes the weight of an update, which is known only from its list. Returns whether it is still its turn. */
  #isScheduledWith(update: PendingUpdate, size: number): boolean {
    const known = this.#infoFor(update);
    if (known.size !== size) {
      this.#schedulingInfo.set(update.id, { ...known, size });
      this.poll();
    }
    return this.#scheduled.has(update.id);
  }

  #countFailure(update: PendingUpdate): void {
    const known = this.#infoFor(update);
    this.#schedulingInfo.set(update.id, { ...known, failures: known.failures + 1 });
  }

  #onTimeout(update: PendingUpdate, policy: Policy): void {
    this.#countFailure(update);
    const why = `signing made no progress for ${timeoutMs / 1000} s (if smalti status shows all writers as ok, restart them, so that they choose the same updates)`;
    this.#recordFailure(update.id, why, policy);
  }

  async #start(update: PendingUpdate): Promise<void> {
    const { policy } = this.#deps.role.state;
    this.#inProgress.add(update.id);
    let isAbandoned = false;
    try {
      // Execution may refuse the signature update, and keep the original waiting.
      isAbandoned =
        (await this.#signUpdate(update)) && this.#deps.role.state.pending.has(update.id);
      if (isAbandoned) this.#countFailure(update);
    } catch (error) {
      isAbandoned = error instanceof CancelledError;
      if (!isAbandoned) this.#recordFailure(update.id, error, policy);
    } finally {
      this.#inProgress.delete(update.id);
      // The update may restart at once, or another one may be scheduled.
      if (isAbandoned) this.#onAbandoned(update);
    }
  }

  #onAbandoned({ id, publisher }: PendingUpdate): void {
    const wasPending = this.#deps.role.state.pending.has(id);
    this.#abandoned.push({ id, publisher, wasPending, atMs: performance.now() });
    this.#signing.pollAgain();
  }

  /** Whether an update lacks only signatures, and this host holds its files. */
  #isDue(update: PendingUpdate): boolean {
    const { signatureWait, heldBy, wire } = update;
    if (signatureWait === undefined || signatureWait.kind === "ended") return false;
    const { network, role } = this.#deps;
    const record = updateOf(wire);
    // An update that an embargo has released stays pending without its grant.
    if (record === undefined || !mayWrite(role.state.policy, record, role.state.tsMs)) return false;
    // After an epoch change, the writers must order `held` again.
    const votes = Math.max(network.quorum, record.source?.observers ?? 0);
    const isHeld = heldBy.size >= votes && [...heldBy].some((author) => author === this.#self);
    return isHeld && missingApprovals(role.state.policy, update, role.state) === 0;
  }

  #recordFailure(id: Digest, error: unknown, policy: Policy): void {
    const why = messageOf(error);
    const isKnown = this.#problems.get(id)?.why === why;
    this.#problems.set(id, { why, ...(isUnsignable(error) ? { finalBy: policy } : {}) });
    // A writer that is still fetching the files retries every second, so log each problem only once.
    if (isKnown) return;
    this.#deps.log.warn(
      { update: id, reason: String(error) },
      "cannot sign the files of an update",
    );
  }

  /** Returns false if no key of this host has a rule for the update, its publisher may not write it, or it must wait. */
  async #signUpdate(update: PendingUpdate): Promise<boolean> {
    const { id, wire, acceptedMs, publisher } = update;
    const { role, store, fetcher } = this.#deps;
    const record = defined(updateOf(wire), "a pending update can be read");
    const decoded = await runInSlices((await fetcher.lists.read(record.changes.digest)).read());
    if (!decoded.ok) throw new CodedError(decoded.error.code, decoded.error.detail);
    const { tree, baseHeight, changes, stage } = decoded.value;
    const { keys } = this.#signing;
    const { policy, tsMs } = role.state;
    const paths = changes.map(({ path }) => path);
    // An update that an embargo has released stays pending without the right to its paths.
    if (
      !mayWrite(policy, record, tsMs) ||
      forbiddenPath(policy, record, { tsMs, paths }) !== undefined
    ) {
      this.#problems.set(id, { ...this.#problems.get(id), finalBy: policy });
      return false;
    }
    const treeRules = signingRules(policy).filter(
      ({ key, rule }) => rule.tree === tree && keys.has(key),
    );
    const rules = await runInSlices(rulesForChanges(treeRules, changes));
    const [first] = rules;
    if (first === undefined) return false;
    const size = listWeight(wire) + Math.floor(await runInSlices(weighingFiles(changes, rules)));
    if (!this.#isScheduledWith(update, size)) return false;
    const liveTree = new LiveTree(this.#deps, tree);
    const releases = await runInSlices(releasesIn(changes, rules));
    const lastSignedMs = new Map(
      releases.map((path) => [path, liveTree.changedMs(inRelease(path))]),
    );
    // Hosts that were offline may see different existing signatures. Then all restart, until they agree.
    let deadlineMs = Number.POSITIVE_INFINITY;
    let wasCancelled = false;
    const isCancelled = (): boolean => {
      if (wasCancelled) return true;
      const isTimedOut = performance.now() > deadlineMs;
      if (isTimedOut) this.#onTimeout(update, policy);
      wasCancelled =
        isTimedOut ||
        !role.state.pending.has(id) ||
        role.state.policy !== policy ||
        !this.#scheduled.has(id) ||
        // The other writers must find the same signatures to remove.
        !liveTree.isUnchanged ||
        [...lastSignedMs].some(([path, ms]) => liveTree.changedMs(inRelease(path)) !== ms);
      return wasCancelled;
    };
    const createdTimes = rules.flatMap(({ key }) => keys.get(key)?.createdS ?? []);
    // Verifiers reject a signature that is older than its key, and apt ignores a state that is older than the one it
    // has.
    const signatureTimeS = (path: string): number =>
      Math.max(
        Math.ceil(Math.max(acceptedMs, lastSignedMs.get(path) ?? 0) / 1000),
        ...createdTimes,
      );
    const resetDeadline = (): void => {
      deadlineMs = performance.now() + timeoutMs;
    };
    const signed = await signFiles(changes, {
      keys,
      signatureTimeS,
      rules: treeRules,
      protocol: role.state.protocol,
      isCancelled,
      blobs: store.blobs,
      hashes: this.#hashes,
      rulesOn: (path) => rulesForPath(treeRules, path),
      leafAt: (path) => liveTree.watch(path),
      schedule: async (step) => {
        deadlineMs = Number.POSITIVE_INFINITY;
        await this.#workQueue.run(publisher, 1, () => this.#workLimiter.run(step));
        resetDeadline();
      },
      sign: (key, messages) => this.#signing.signMany(key, messages, isCancelled),
    });
    // Storing many files can take long, so it has no timeout.
    deadlineMs = Number.POSITIVE_INFINITY;
    await this.#publisher.publish({
      tree,
      baseHeight,
      stage,
      nonce: id.slice(0, 32),
      signed,
      publisherKey: first.key,
      isCancelled,
      source: { kind: signedSource, url: id, observers: 0 },
      onStored: resetDeadline,
    });
    return true;
  }
}

const listWeight = (wire: Uint8Array): number =>
  1 + Math.floor((updateOf(wire)?.changes.bytes ?? 0) / listBytesPerWeight);

function* weighingFiles(changes: readonly Change[], rules: readonly KeyRule[]): Steps<number> {
  let weight = 0;
  for (const { path, leaf } of changes) {
    yield 1;
    for (const keyRule of rulesForPath(rules, path))
      weight += signingWeight({ path, leaf, keyRule });
  }
  return weight;
}

const inRelease = (path: string): string => signatureFilePaths("openpgp", path)[0] ?? path;

/** The first `releasesMax` changed `Release` files that get an `InRelease`. */
function* releasesIn(
  changes: readonly Change[],
  rules: readonly KeyRule[],
): Steps<readonly string[]> {
  const paths: string[] = [];
  for (const [i, { path, leaf }] of changes.entries()) {
    if (i % pathsPerStep === pathsPerStep - 1) yield pathsPerStep;
    if (leaf?.kind !== "file" || !/(^|\/)Release$/.test(path)) continue;
    if (rulesForPath(rules, path).some(({ rule }) => rule.form === "openpgp")) paths.push(path);
    if (paths.length === releasesMax) break;
  }
  return paths;
}
