import { setImmediate, setTimeout as sleep } from "node:timers/promises";
import { type Digest, fail, ok, type Result, readBigEndian } from "../../../core/base/index.ts";
import { epochOf, type Network } from "../../../core/committee/index.ts";
import { inclusionProof, type Verifier } from "../../../core/crypto/index.ts";
import { encodeTransferred, messageKinds, stateKeys } from "../../../core/mirror/index.ts";
import { encodeOffer } from "../../../core/proof/index.ts";
import type { LoadedKey } from "../../../io/files/index.ts";
import type { Service } from "../../shared/async/index.ts";
import type { Config } from "../config/index.ts";
import { type ContentFetcher, type Errands } from "../content/index.ts";
import type { ReaderRole, WriterRole } from "../loop/index.ts";
import { bringLists, type Content } from "../retention/index.ts";
import {
  type Archive,
  certifiedName,
  type HostStore,
  keepSnapshot,
  listOf,
  madeSnapshot,
  makeSnapshot,
  type NamedSnapshot,
  removeStrays,
  scheduleInstall,
  snapshotHere,
} from "../store/index.ts";
import {
  type Heads,
  newestOffer,
  PastFetcher,
  SnapshotFetcher,
  type TransferProgress,
} from "../sync/index.ts";
import type { Log } from "../telemetry/index.ts";

/**
 * Interval at which a follower looks for a useful snapshot, and a writer checks whether it has everything,
 * milliseconds.
 */
const lookEveryMs = 2000;
/**
 * After an incomplete transfer, a follower executes batches for this long before it tries another snapshot,
 * milliseconds.
 */
const restMs = 300_000;
/** Interval at which a host asks for history that only a silent source may still have, milliseconds. */
const askAgainMs = 300_000;

interface SnapshotParts {
  readonly network: Network;
  /** The same group in the newest epoch that this host knows. */
  readonly newest: Network;
  readonly verifier: Verifier;
  readonly config: Pick<Config, "retain" | "sync">;
  readonly nodeKey: LoadedKey;
  readonly store: HostStore;
  readonly archive: Archive;
  readonly heads: Heads;
  readonly content: Content;
  readonly fetcher: ContentFetcher;
  readonly errands: Errands;
  readonly writer: WriterRole | undefined;
  readonly reader: ReaderRole | undefined;
  readonly registers: { readonly isWhole: boolean };
  readonly sources: readonly string[];
  readonly log: Log;
  readonly fatal: (error: unknown) => void;
  readonly moveOn: () => void;
}

/**
 * Makes a snapshot of the replicated state when an epoch begins, and offers it to others. A host that is far behind
 * starts from such a snapshot, and then fetches the past that it did not execute.
 */
export class SnapshotDesk implements Service {
  readonly #parts: SnapshotParts;
  readonly #stop = new AbortController();
  readonly #past: PastFetcher;
  #fetcher: SnapshotFetcher | undefined;
  /**
   * Adoption of the snapshot that was made here. It may remove pieces, so none are fetched meanwhile, and it does not
   * start during a fetch.
   */
  #adopting: Promise<void> = Promise.resolve();
  #running: Promise<unknown> = Promise.resolve();

  constructor(parts: SnapshotParts) {
    this.#parts = parts;
    const { store, newest: network, verifier, log, reader } = parts;
    this.#past = new PastFetcher({ store, network, sources: this.#sources, verifier, log });
    // Set before the first request for batches, because a host that takes a snapshot does not need them now.
    if (reader !== undefined) reader.isPaused = this.#isFar(network.epoch);
  }

  start(): void {
    const work = [this.#make(), this.#bringPast()];
    if (this.#parts.reader !== undefined) work.push(this.#follow());
    this.#running = Promise.all(work).catch((error: unknown) => {
      if (!this.#isStopped) this.#parts.fatal(error);
    });
  }

  async stop(): Promise<void> {
    this.#stop.abort();
    this.#past.stop();
    await this.#running;
  }

  readonly #sources = (): readonly string[] => this.#parts.sources;

  get #isStopped(): boolean {
    return this.#stop.signal.aborted;
  }

  async #pause(ms = lookEveryMs): Promise<void> {
    await sleep(ms, undefined, { signal: this.#stop.signal, ref: false }).catch(() => undefined);
  }

  // ── made and offered ──

  async #make(): Promise<void> {
    const { store, network, newest } = this.#parts;
    if (!this.#isFar(newest.epoch)) await removeStrays(store);
    const ended = store.takeEnded();
    if (ended !== undefined) await this.#makeOf(ended);
    while (!this.#isStopped && madeSnapshot(store.state)?.epoch === network.epoch) {
      // Adoption would remove the pieces that are being fetched.
      if (this.#fetcher === undefined) this.#adopting = this.#adopt();
      await this.#adopting;
      this.#sayTransferred();
      await this.#pause();
    }
  }

  /**
   * Makes the snapshot of the state at the end of an epoch. A host that has no room for it goes on ordering: others
   * have one too.
   */
  async #makeOf(ended: Parameters<typeof makeSnapshot>[0]): Promise<void> {
    const { store, log } = this.#parts;
    const by = { isStopped: () => this.#isStopped, pause: () => setImmediate() };
    try {
      const made = await makeSnapshot(ended, store, by).finally(() => ended.entries.close());
      if (made !== undefined) log.info({ epoch: made.epoch }, "made a snapshot of the state");
    } catch (error) {
      log.error({ reason: String(error) }, "cannot make a snapshot of the state");
      await removeStrays(store);
    }
  }

  /** Reports in the order that this host needs nothing more of earlier epochs. */
  #sayTransferred(): void {
    const { content, store, network, nodeKey, registers, writer } = this.#parts;
    const made = madeSnapshot(store.state);
    const self = network.writers.find((one) => one.nodeKey === nodeKey.publicKey);
    if (writer === undefined || made === undefined || self === undefined) return;
    if (!content.isWhole || !registers.isWhole) return;
    if (writer.state.membership.transferred.has(self.index)) return;
    writer.order(messageKinds.transferred, encodeTransferred(made.epoch, made));
  }

  /**
   * Replaces the snapshot of the epoch before by the one made here, once a quorum has named it. History that only led
   * there is dropped if the settings say so. The name must be certified: a refounded network continues from its last
   * checkpoint, and needs what was stored there.
   */
  async #adopt(): Promise<void> {
    const { store, log, config, network, heads } = this.#parts;
    const made = madeSnapshot(store.state);
    const size = heads.newest?.due.size ?? 0;
    const named = made && certifiedName(store.state, { epoch: made.epoch, size });
    if (made === undefined || named === undefined) return;
    if (named.digest !== made.digest)
      log.error(
        { epoch: made.epoch },
        "the state of this host differs from that of a quorum; check it with: smalti fsck",
      );
    await keepSnapshot(store, named.digest === made.digest ? made : undefined);
    const at = epochOf(network, made.epoch)?.parent?.at;
    if (config.retain.history === "epoch" && at !== undefined)
      await store.forget({ commit: at.commit.index, epoch: made.epoch });
  }

  /** Returns the proof that the stored snapshot belongs to the network; `undefined` if there is none. */
  offer(): Uint8Array | undefined {
    const { store, heads, archive, network } = this.#parts;
    const head = heads.newest;
    const here = snapshotHere(store.state);
    if (here === undefined || head === undefined) return undefined;
    const named = certifiedName(store.state, { epoch: here.epoch, size: head.due.size });
    if (named === undefined) return undefined;
    const { leaf: leafIndex } = named;
    const leaf = archive.leaf(leafIndex);
    if (leaf === undefined) return undefined;
    const hashes = inclusionProof(leafIndex, head.due.size, archive.hashes);
    return encodeOffer({ group: network.group, leafIndex, leaf, hashes, note: head.note });
  }

  /** Returns a piece of a snapshot, or its list of pieces. Faults: NOT_FOUND. */
  async piece(digest: Digest, bytes: number): Promise<Result<Uint8Array>> {
    const piece = await this.#parts.store.snapshots.read({ digest, bytes });
    return piece === undefined ? fail("NOT_FOUND", "no such piece is here") : ok(piece);
  }

  // ── taken ──

  /** Progress of fetching the snapshot from which this host will start. */
  get progress(): TransferProgress | undefined {
    return this.#fetcher?.progress;
  }

  /**
   * Whether a follower should take a snapshot to get to the beginning of an epoch: it is more than `replay_max` batches
   * away, or the batches are no longer available.
   */
  #isFar(epoch: number): boolean {
    const { reader } = this.#parts;
    const at = epochOf(this.#parts.newest, epoch)?.parent?.at.commit.index;
    if (reader === undefined || at === undefined) return false;
    const { replay_max: most } = this.#parts.config.sync;
    return at > reader.lastCommit + (reader.isHistoryGone ? 0 : most);
  }

  async #follow(): Promise<void> {
    const { reader } = this.#parts;
    let restsUntil = 0;
    while (!this.#isStopped && reader !== undefined && reader.upgradeRequired === undefined) {
      // Without the history, a snapshot is the only way.
      const isDue = performance.now() >= restsUntil || reader.isHistoryGone;
      const offer = isDue ? await this.#offered() : undefined;
      if (offer !== undefined) {
        reader.isPaused = true;
        if (await this.#take(offer)) return;
        restsUntil = performance.now() + restMs;
      }
      reader.isPaused = false;
      await this.#pause();
    }
  }

  /** Returns an offered snapshot that is far ahead of this host. */
  async #offered(): Promise<NamedSnapshot | undefined> {
    const { newest, verifier } = this.#parts;
    if (!this.#isFar(newest.epoch)) return undefined;
    const offer = await newestOffer(this.#sources(), { network: newest, verifier });
    const isOfUse = offer !== undefined && this.#isFar(offer.epoch) && !this.#isStopped;
    return isOfUse ? offer : undefined;
  }

  async #take(offer: NamedSnapshot): Promise<boolean> {
    const { store, log, moveOn, reader } = this.#parts;
    const { signal } = this.#stop;
    log.info({ epoch: offer.epoch }, "far behind: fetching a snapshot of the state");
    const by = { servers: this.#sources, files: store.snapshots, signal };
    this.#fetcher = new SnapshotFetcher(offer, by);
    await this.#adopting;
    const isWhole = await this.#fetcher
      .run()
      .then((isThere) => isThere && scheduleInstall(store, offer))
      .catch((error: unknown) => {
        log.error({ reason: String(error) }, "cannot store the snapshot");
        return false;
      });
    if (this.#isStopped) return false;
    this.#fetcher = undefined;
    const list = await listOf(store.snapshots, offer);
    if (isWhole) moveOn();
    else if (!list.ok && list.error.code === "UPGRADE_REQUIRED") reader?.requireUpgrade(list.error);
    else log.warn({}, "the rest of the snapshot is not available; executing batches instead");
    return isWhole;
  }

  /** Fetches what this host would have if it had executed everything from the beginning. */
  async #bringPast(): Promise<void> {
    const { content, errands, fetcher, store, log } = this.#parts;
    const stored = store.state.get(stateKeys.begun);
    if (stored === undefined && store.past.until === undefined) return;
    const begun = stored === undefined ? 0 : readBigEndian(stored);
    await errands.run("fetch the past", async () => {
      // The newest content comes first. Everything after it arrives by itself.
      while (content.height < begun && !this.#isStopped) await this.#pause();
      for (let isDone = false; !isDone; ) {
        isDone = await this.#bringHistory();
        await content.bringKept();
        if (this.#isStopped || fetcher.isStopped) return;
        store.state.write([[stateKeys.begun, undefined]]);
        store.past.isResting = !isDone;
        if (!isDone) await this.#pause(askAgainMs);
      }
      log.info({ height: begun }, "everything that is kept of the past is here");
    });
  }

  /** Fetches the history that is kept. Returns false if a source that gives no answer may have more of it. */
  async #bringHistory(): Promise<boolean> {
    const { archive, config, fetcher, network, store, verifier } = this.#parts;
    if (config.retain.history !== "all") {
      store.past.complete();
      return true;
    }
    const isDone = await this.#past.run();
    // The log had that size when the present epoch began.
    const by = { archive, fetcher, blobs: store.blobs };
    await bringLists(by, network.parent?.at.size ?? 0, verifier);
    return isDone;
  }
}
