import {
  CodedError,
  type Digest,
  defined,
  type PublicKey,
  type Steps,
} from "../../../core/base/index.ts";
import {
  type Change,
  type KeyRule,
  madeBeside,
  type PendingUpdate,
  type Policy,
  rulesFor,
  rulesOn,
  signedSource,
  signingRules,
  updateOf,
} from "../../../core/mirror/index.ts";
import { FairQueue, Limiter, runInSlices } from "../../shared/async/index.ts";
import type { ContentHashes } from "./content-hashes.ts";
import { PresentTree } from "./present-tree.ts";
import type { FileSigning, Publisher } from "./publisher.ts";
import { signFiles } from "./signed-files.ts";
import { GoneError, isUnsignable, type SignerParts, type Signing } from "./signing.ts";
import { turnsOf } from "./turns.ts";

/** An update keeps its list and its signatures in memory, so one with a long list counts as one more for each of these. */
const listBytes = 1_048_576;
/** How many of them take processor and disk at a time, and how many of one publisher. */
const [workAtOnce, workOfOne] = [8, 2];

/** Time without any signature after which the files of an update are signed once more, milliseconds. */
const againMs = 180_000;

/** `Release` files of an update whose last signatures are compared: each takes time whenever something is signed. */
const releasesMax = 200;
const pathsPerStep = 1000;

/** What an update takes up while it is signed, and how often that took too long. */
type WaitingUpdate = Pick<Parameters<typeof turnsOf>[0][number], "publisher" | "size" | "failures">;

/** Signs the files of updates that wait for it, and publishes both together. */
export class SignedUpdates {
  readonly #of: SignerParts;
  readonly #signing: Signing;
  readonly #publisher: Publisher;
  readonly #hashes: ContentHashes;
  /** The place of this host among the writers. */
  readonly #self: number;
  /** Updates that are being signed. Bound: one per waiting update, `pendingUpdatesMax`; removed afterwards. */
  readonly #open = new Set<Digest>();
  /** Updates whose turn it is. Bound: at most 32 waiting updates, and one long one; made anew at each look. */
  #turns: ReadonlySet<Digest> = new Set();
  /** Bound: one per waiting update, `pendingUpdatesMax`; removed with it. */
  readonly #waiting = new Map<Digest, WaitingUpdate>();
  readonly #working = new Limiter(workAtOnce, Number.POSITIVE_INFINITY);
  readonly #workInLine = new FairQueue<PublicKey>(workOfOne);
  /**
   * Why the files of an update cannot be signed, and by which rules that is final. Bound: one per waiting update,
   * `pendingUpdatesMax`; removed with it.
   */
  readonly #problems = new Map<Digest, { readonly why: string; readonly finalBy?: Policy }>();

  constructor(of: SignerParts, { signing, publisher, hashes }: FileSigning) {
    this.#of = of;
    this.#hashes = hashes;
    const { network, nodeKey } = of;
    this.#self = network.writers.findIndex((writer) => writer.nodeKey === nodeKey.publicKey);
    this.#signing = signing;
    this.#publisher = publisher;
  }

  problemOf(id: Digest): string | undefined {
    return this.#problems.get(id)?.why;
  }

  /** Signs the files of the updates that wait for it. */
  look(): void {
    const { pending, policy } = this.#of.role.state;
    for (const id of this.#problems.keys()) if (!pending.has(id)) this.#problems.delete(id);
    for (const id of this.#waiting.keys()) if (!pending.has(id)) this.#waiting.delete(id);
    const due = [...pending.values()].filter(
      (update) => this.#problems.get(update.id)?.finalBy !== policy && this.#isDue(update),
    );
    this.#turns = turnsOf(due.map((one) => ({ ...this.#waitingOf(one), id: one.id })));
    for (const update of due)
      if (this.#turns.has(update.id) && !this.#open.has(update.id)) void this.#start(update);
  }

  #waitingOf({ id, wire, publisher }: PendingUpdate): WaitingUpdate {
    const known = this.#waiting.get(id);
    if (known !== undefined) return known;
    const size = 1 + Math.floor((updateOf(wire)?.changes.bytes ?? 0) / listBytes);
    const found = { publisher, size, failures: 0 };
    this.#waiting.set(id, found);
    return found;
  }

  #tookTooLong(update: PendingUpdate): void {
    const known = this.#waitingOf(update);
    this.#waiting.set(update.id, { ...known, failures: known.failures + 1 });
  }

  async #start(update: PendingUpdate): Promise<void> {
    const { policy } = this.#of.role.state;
    this.#open.add(update.id);
    let isGivenUp = false;
    try {
      await this.#signUpdate(update);
    } catch (error) {
      isGivenUp = error instanceof GoneError;
      if (!isGivenUp) this.#failed(update.id, error, policy);
    } finally {
      this.#open.delete(update.id);
      // It may begin anew at once, or another one has its turn.
      if (isGivenUp) this.#signing.lookAgain();
    }
  }

  /** Whether an update waits for signatures, and its files are here and at a quorum. */
  #isDue({ signatureWait, heldBy }: PendingUpdate): boolean {
    const isWaiting = signatureWait !== undefined && signatureWait.kind !== "ended";
    // After the end of an epoch, the writers must say again that they hold it.
    const isHeld = heldBy.size >= this.#of.network.quorum;
    return isWaiting && isHeld && [...heldBy].some((author) => author === this.#self);
  }

  #failed(id: Digest, error: unknown, policy: Policy): void {
    const why = error instanceof Error ? error.message : String(error);
    const isKnown = this.#problems.get(id)?.why === why;
    this.#problems.set(id, { why, ...(isUnsignable(error) ? { finalBy: policy } : {}) });
    // A writer that still fetches the files tries again every second.
    if (isKnown) return;
    this.#of.log.warn({ update: id, reason: String(error) }, "cannot sign the files of an update");
  }

  async #signUpdate(update: PendingUpdate): Promise<void> {
    const { id, wire, acceptedMs, publisher } = update;
    const { role, store, fetcher } = this.#of;
    const record = defined(updateOf(wire), "a pending update can be read");
    const read = await runInSlices((await fetcher.lists.read(record.changes.digest)).read());
    if (!read.ok) throw new CodedError(read.error.code, read.error.detail);
    const { tree, baseHeight, changes } = read.value;
    const { keys } = this.#signing;
    const { policy } = role.state;
    const own = signingRules(policy).filter(({ key, rule }) => rule.tree === tree && keys.has(key));
    const rules = await runInSlices(rulesFor(own, changes));
    const [first] = rules;
    if (first === undefined) return;
    const now = new PresentTree(this.#of, tree);
    const releases = await runInSlices(releasesIn(changes, rules));
    const dated = new Map(releases.map((path) => [path, now.changedMs(inRelease(path))]));
    // Hosts that were away may have other signatures of the files. Then all begin anew, until they agree.
    let endMs = Number.POSITIVE_INFINITY;
    let isOver = false;
    const isGone = (): boolean => {
      if (isOver) return true;
      const isLate = performance.now() > endMs;
      if (isLate) this.#tookTooLong(update);
      isOver =
        isLate ||
        !role.state.pending.has(id) ||
        role.state.policy !== policy ||
        !this.#turns.has(id) ||
        // Others must find the same signatures to remove.
        !now.isAsSeen ||
        [...dated].some(([path, ms]) => now.changedMs(inRelease(path)) !== ms);
      return isOver;
    };
    const made = rules.flatMap(({ key }) => keys.get(key)?.createdS ?? []);
    // Programs refuse a signature that is older than its key, and apt keeps a state that is newer.
    const timeOf = (path: string): number =>
      Math.max(Math.ceil(Math.max(acceptedMs, dated.get(path) ?? 0) / 1000), ...made);
    const advance = (): void => {
      endMs = performance.now() + againMs;
    };
    const signed = await signFiles(changes, {
      ...{ keys, timeOf, isGone, blobs: store.blobs, hashes: this.#hashes },
      rulesOn: (path) => rulesOn(rules, path),
      leafAt: (path) => now.seenAt(path),
      work: async (step) => {
        endMs = Number.POSITIVE_INFINITY;
        await this.#workInLine.run(publisher, 1, () => this.#working.run(step));
        advance();
      },
      sign: (key, messages) => this.#signing.signMany(key, messages, isGone),
    });
    // To store many files can take long.
    endMs = Number.POSITIVE_INFINITY;
    await this.#publisher.publish({
      ...{ tree, baseHeight, nonce: id.slice(0, 32), signed, by: first.key, isGone },
      source: { kind: signedSource, url: id, observers: 0 },
      onStored: advance,
    });
  }
}

const inRelease = (path: string): string => madeBeside("openpgp", path)[0] ?? path;

/** The first `Release` files among changes that get an `InRelease`. */
function* releasesIn(
  changes: readonly Change[],
  rules: readonly KeyRule[],
): Steps<readonly string[]> {
  const found: string[] = [];
  for (const [i, { path, leaf }] of changes.entries()) {
    if (i % pathsPerStep === pathsPerStep - 1) yield pathsPerStep;
    if (leaf?.kind !== "file" || !/(^|\/)Release$/.test(path)) continue;
    if (rulesOn(rules, path).some(({ rule }) => rule.form === "openpgp")) found.push(path);
    if (found.length === releasesMax) break;
  }
  return found;
}
