import { setImmediate } from "node:timers/promises";
import {
  BoundedMap,
  bigEndian,
  CodedError,
  type Digest,
  limits,
  readBigEndian,
} from "../../../core/base/index.ts";
import { Limiter, type Notifier, type Service } from "../../shared/async/index.ts";
import type { Config } from "../config/index.ts";
import type { HostStore } from "../store/index.ts";
import type { Log } from "../telemetry/index.ts";
import { type ContentUsesDeps, withContentUses } from "./content-uses.ts";
import type { ErasureGate } from "./erasure-gate.ts";

/** Interval between passes without a new notice, milliseconds. A transfer may have stored a withheld blob again. */
const passEveryMs = 20_000;
/** Delay after a pass has failed, milliseconds. */
const retryMs = 2000;
/** A search for uses, or an erasure, is repeated at the earliest after this multiple of its duration. */
const pauseFactor = 100;
/** The same after a failure, whose duration may be that of an outage. */
const retryPauseFactor = 2;
/** Any search waits for this multiple of the duration of the last one. Each publisher can cause many. */
const searchPauseFactor = 10;
/** How long an operator's erasure waits for arriving deltas, whose base may be withheld, milliseconds. */
const deltaWaitMs = 20_000;
const usedBlobsMax = 65_536;
const digestsPerTurn = 256;
/** When a host with content to erase last looked at its clock. */
const lastTickKey = "meta/withheld-tick";
/** A shorter step of the clock, or downtime, counts towards the delay of an erasure. Milliseconds. */
const clockGapMsMax = 60_000;
const recordSpace = { start: "meta/withheld/", end: "meta/withheld0" };

/** What the state store has about a blob that is hidden or absent because of a takedown. */
interface WithheldRecord {
  /** When it was hidden, POSIX milliseconds; 0 once it is erased. */
  readonly sinceMs: number;
  /** Identifies the takedowns for which that was decided. */
  readonly causes: string;
}

function readRecord(state: HostStore["state"], digest: Digest): WithheldRecord | undefined {
  const bytes = state.get(recordSpace.start + digest);
  if (bytes === undefined) return undefined;
  return { sinceMs: readBigEndian(bytes, 0, 6), causes: Buffer.from(bytes).toString("utf8", 6) };
}

/** Returns what the enforcer has decided on a blob. An erased one counts as hidden until the gate opens. */
export function takedownVerdict(
  digest: Digest,
  state: HostStore["state"],
  gate?: ErasureGate,
): "none" | "hidden" | "erased" {
  const record = readRecord(state, digest);
  if (record === undefined) return "none";
  return record.sinceMs === 0 && gate?.isOpen === true ? "erased" : "hidden";
}

interface EnforcerDeps extends ContentUsesDeps {
  readonly config: Pick<Config, "takedowns">;
  readonly store: Pick<HostStore, "state" | "blobs" | "recoveredUntil">;
  readonly erasureGate: ErasureGate;
  readonly notifier: Notifier;
  readonly log: Log;
  /** Closes the uploads and relays that would publish one of these blobs where it is taken down. */
  readonly closeUploads: (digests: readonly Digest[]) => Promise<void> | undefined;
  /** Whether an update that is not ordered yet needs a blob. */
  readonly isReserved: (digest: Digest) => boolean;
  /** Called when a blob is no longer withheld, and this host lacks it. */
  readonly onMissing: () => void;
}

/**
 * Applies takedowns to the blob store. A blob that only withheld files need is hidden at once, so that no route serves
 * it. Lifting the takedown restores it, until it is erased.
 */
export class TakedownEnforcer implements Service {
  readonly #deps: EnforcerDeps;
  readonly #passes = new Limiter(1);
  readonly #erasures = new Limiter(1);
  readonly #stop = new AbortController();
  /** Blobs that are taken down and needed elsewhere, with the time of the next search. */
  readonly #used = new BoundedMap<Digest, { readonly causes: string; readonly untilMs: number }>(
    usedBlobsMax,
    "oldest",
  );
  #nextErasureMs = 0;
  #nextSearchMs = 0;
  #tick: { readonly wallMs: number; readonly monotonicMs: number } | undefined;

  constructor(deps: EnforcerDeps) {
    this.#deps = deps;
  }

  start(signal: AbortSignal): void {
    signal.addEventListener("abort", () => this.#stop.abort(), { once: true });
    this.#deps.store.blobs.erasure.repeatIfNeeded?.(() => this.#reopenErasures(() => true));
    void this.#run(this.#stop.signal);
  }

  #reopenErasures(isAffected: (digest: Digest) => boolean): void {
    for (const digest of this.#recorded()) {
      const record = this.#read(digest);
      if (record?.sinceMs === 0 && isAffected(digest))
        this.#write(digest, { ...record, sinceMs: 1 });
    }
  }

  async stop(): Promise<void> {
    this.#stop.abort();
    for (const limiter of [this.#passes, this.#erasures]) await limiter.run(async () => undefined);
  }

  /** Hides and restores blobs by the current notices and choices. */
  apply(): Promise<void> {
    return this.#passes.run(async () => void (await this.#pass({ mayDefer: false })));
  }

  /** Erases all withheld content without the usual delay. Returns the number of blobs. */
  async eraseNow({ isDry }: { readonly isDry: boolean }): Promise<number> {
    this.#used.clear();
    await this.apply();
    const ever = Number.POSITIVE_INFINITY;
    if (isDry) return this.#hiddenBefore(ever).length;
    this.#deps.erasureGate.open();
    // A transfer that began before the notice may have reached a blob only after its erasure.
    const unreserved = this.#recorded().filter((digest) => !this.#deps.isReserved(digest));
    if (unreserved.length > 0)
      await this.#deps.store.blobs.erasure.removePartials(new Set(unreserved));
    return this.#erase(ever, deltaWaitMs);
  }

  async #run(signal: AbortSignal): Promise<void> {
    const { erasureGate, notifier, takedowns } = this.#deps;
    while (!signal.aborted && !notifier.isClosed) {
      try {
        const { root } = takedowns;
        const [isReplaying, mayOpen] = [this.#isReplaying, this.#mayOpenGate];
        const waitMs = isReplaying
          ? passEveryMs
          : await this.#passes.run(() => this.#pass({ mayDefer: !mayOpen }));
        if (mayOpen) erasureGate.open();
        if (!isReplaying && erasureGate.isOpen) this.#eraseIfDue();
        const hasNews = (): boolean =>
          takedowns.root !== root || this.#isReplaying !== isReplaying || this.#mayOpenGate;
        await notifier.pauseUntil(hasNews, { ms: waitMs, signal });
      } catch (error) {
        this.#report(error, "cannot apply takedowns; retrying");
        await notifier.until(() => false, { ms: retryMs, signal });
      }
    }
  }

  #report(error: unknown, message: string): void {
    if (!this.#stop.signal.aborted) this.#deps.log.error({ reason: String(error) }, message);
  }

  /** The rest of the write-ahead log may lift a notice, or need its content in another tree. */
  get #isReplaying(): boolean {
    return this.#deps.role.state.commit.index < this.#deps.store.recoveredUntil;
  }

  get #mayOpenGate(): boolean {
    const { erasureGate, takedowns } = this.#deps;
    return !erasureGate.isOpen && !this.#isReplaying && erasureGate.isCurrent(takedowns.height);
  }

  /** Returns the time until the next pass, milliseconds. */
  async #pass({ mayDefer }: { readonly mayDefer: boolean }): Promise<number> {
    this.#stop.signal.throwIfAborted();
    if (this.#isReplaying)
      throw new CodedError("INCOMPLETE", "this host is still starting; try again later");
    this.#discountClockGap();
    // The store may have found a copy in its bucket during the erasure.
    this.#reopenErasures((digest) => this.#deps.store.blobs.state(digest) === "withheld");
    const undecided = await this.#findUndecided();
    if (undecided.size > 0) await this.#deps.closeUploads([...undecided.keys()]);
    for (const [digest, causes] of undecided)
      if (await this.#decideWithoutSearch(digest, causes)) undecided.delete(digest);
    if (undecided.size === 0) return passEveryMs;
    const pauseMs = this.#nextSearchMs - performance.now();
    if (mayDefer && pauseMs > 0) return Math.min(pauseMs, passEveryMs);
    const startedMs = performance.now();
    await this.#decide(undecided);
    this.#nextSearchMs = performance.now() + searchPauseFactor * (performance.now() - startedMs);
    return passEveryMs;
  }

  /** Releases the blobs without a takedown. Returns those that need a decision, with their takedowns. */
  async #findUndecided(): Promise<Map<Digest, string>> {
    const undecided = new Map<Digest, string>();
    const digests = new Set([...this.#recorded(), ...(await this.#deps.takedowns.named())]);
    for (const [i, digest] of [...digests].entries()) {
      const causes = this.#causesOf(digest);
      if (causes === "") this.#release(digest);
      else if (!this.#isDecided(digest, causes)) undecided.set(digest, causes);
      if (i % digestsPerTurn === digestsPerTurn - 1) await setImmediate();
    }
    return undecided;
  }

  /** Hides a blob at once if it is absent, or is banned and no change list. Returns false if it may have a use. */
  async #decideWithoutSearch(digest: Digest, causes: string): Promise<boolean> {
    const { store, takedowns, fetcher } = this.#deps;
    if (store.blobs.state(digest) === "suspect") return false;
    const size = store.blobs.size(digest);
    // A hidden blob may be needed again, now that another of its takedowns is lifted.
    const isAbsent = size === undefined && this.#read(digest) === undefined;
    if (!isAbsent) {
      if (!takedowns.isWithheldEverywhere(digest) || this.#used.has(digest)) return false;
      if ((await fetcher.lists.decode(digest)) !== undefined) return false;
    }
    if (causes !== this.#causesOf(digest)) return true;
    this.#hide(digest, causes);
    // A blob this short may be a snapshot's name, which only the search can tell.
    return isAbsent || (size ?? 0) > limits.nameBytesMax;
  }

  #causesOf(digest: Digest): string {
    const { takedowns } = this.#deps;
    const local = takedowns.localReason(digest) === undefined ? [] : ["local"];
    return [...local, ...takedowns.followed(digest).map(({ number }) => number)].join();
  }

  #isDecided(digest: Digest, causes: string): boolean {
    const used = this.#used.get(digest);
    if (used?.causes === causes && performance.now() < used.untilMs) return true;
    return !this.#isInUse(digest) && this.#read(digest)?.causes === causes;
  }

  #isInUse(digest: Digest): boolean {
    return (this.#deps.store.blobs.state(digest) ?? "withheld") !== "withheld";
  }

  #decide(undecided: ReadonlyMap<Digest, string>): Promise<void> {
    const startedMs = performance.now();
    const search = { digests: new Set(undecided.keys()), signal: this.#stop.signal };
    return withContentUses(this.#deps, search, (isUsed) => {
      const untilMs = startedMs + pauseFactor * (performance.now() - startedMs);
      for (const [digest, causes] of undecided) {
        // The next pass decides what has changed during the search.
        if (causes !== this.#causesOf(digest)) continue;
        if (isUsed(digest)) {
          this.#used.set(digest, { causes, untilMs });
          this.#release(digest);
        } else if (!this.#deps.isReserved(digest)) this.#hide(digest, causes);
      }
    });
  }

  #hide(digest: Digest, causes: string): void {
    const { store, log } = this.#deps;
    const earlier = this.#isInUse(digest) ? undefined : this.#read(digest);
    this.#write(digest, { sinceMs: earlier?.sinceMs ?? Date.now(), causes });
    if (earlier === undefined && store.state.get(lastTickKey) === undefined)
      store.state.write([[lastTickKey, bigEndian(Date.now(), 6)]]);
    store.blobs.erasure.hide(digest);
    log.info({ digest, takedowns: causes }, "content is withheld");
  }

  #release(digest: Digest): void {
    const { store, log, onMissing } = this.#deps;
    if (this.#read(digest) === undefined) return;
    store.blobs.erasure.restore(digest);
    this.#write(digest, undefined);
    log.info({ digest }, "content is no longer withheld");
    if (!store.blobs.has(digest)) onMissing();
  }

  /** Runs beside the passes, because it may have to read many packs. */
  #eraseIfDue(): void {
    this.#discountClockGap();
    const startedMs = performance.now();
    if (startedMs < this.#nextErasureMs) return;
    this.#nextErasureMs = Number.POSITIVE_INFINITY;
    const pause = (factor: number): void => {
      this.#nextErasureMs = startedMs + factor * (performance.now() - startedMs);
    };
    this.#erase(Date.now() - this.#deps.config.takedowns.erase_after_s * 1000).then(
      () => pause(pauseFactor),
      (error: unknown) => {
        this.#report(error, "cannot erase withheld content; retrying");
        pause(retryPauseFactor);
      },
    );
  }

  /** Only the time for which this host has run counts towards an erasure, so that a wrong clock cannot hasten it. */
  #discountClockGap(): void {
    const { state } = this.#deps.store;
    const [wallMs, monotonicMs] = [Date.now(), performance.now()];
    const stored = state.get(lastTickKey);
    const last = this.#tick ?? { wallMs: stored ? readBigEndian(stored) : wallMs, monotonicMs };
    this.#tick = { wallMs, monotonicMs };
    const gapMs = Math.round(wallMs - last.wallMs - (monotonicMs - last.monotonicMs));
    let isWaiting = false;
    for (const digest of this.#recorded()) {
      const record = this.#read(digest);
      if (record === undefined || record.sinceMs <= 1) continue;
      isWaiting = true;
      if (gapMs > clockGapMsMax)
        this.#write(digest, { ...record, sinceMs: Math.min(wallMs, record.sinceMs + gapMs) });
    }
    if (isWaiting) state.write([[lastTickKey, bigEndian(wallMs, 6)]]);
  }

  #erase(beforeMs: number, waitMs = 0): Promise<number> {
    const { store, log } = this.#deps;
    return this.#erasures.run(async () => {
      this.#stop.signal.throwIfAborted();
      const due = this.#hiddenBefore(beforeMs);
      if (due.length === 0) return 0;
      const busy = await store.blobs.erasure.erase(
        due.map(([digest]) => digest),
        { waitMs },
      );
      for (const [digest, { sinceMs }] of due) {
        const record = this.#read(digest);
        if (record?.sinceMs === sinceMs && !busy.has(digest))
          this.#write(digest, { ...record, sinceMs: 0 });
      }
      const blobs = due.length - busy.size;
      if (blobs > 0) log.info({ blobs }, "withheld content is erased");
      return blobs;
    });
  }

  #hiddenBefore(beforeMs: number): readonly (readonly [Digest, WithheldRecord])[] {
    return this.#recorded().flatMap((digest) => {
      const record = this.#read(digest);
      const isDue = record !== undefined && record.sinceMs > 0 && record.sinceMs <= beforeMs;
      return isDue && record.causes === this.#causesOf(digest) ? [[digest, record] as const] : [];
    });
  }

  #recorded(): readonly Digest[] {
    const keys = this.#deps.store.state.keys(recordSpace);
    return keys.map((key) => key.slice(recordSpace.start.length) as Digest);
  }

  #read(digest: Digest): WithheldRecord | undefined {
    return readRecord(this.#deps.store.state, digest);
  }

  #write(digest: Digest, record: WithheldRecord | undefined): void {
    const parts = record && [bigEndian(record.sinceMs, 6), Buffer.from(record.causes)];
    this.#deps.store.state.write([[recordSpace.start + digest, parts && Buffer.concat(parts)]]);
  }
}
