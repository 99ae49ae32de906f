import { CodedError, type Digest } from "../../../../core/base/index.ts";
import type { VerifiedHead } from "../../../../core/proof/index.ts";
import { isFromPastEpoch, verifyHead } from "../../../../core/proof/index.ts";
import { fanOut, OrderedSelector } from "../../../shared/http/index.ts";
import type { EpochTrust } from "../trust/epoch-trust.ts";
import { findConvicted } from "../trust/evidence.ts";
import { checkAge } from "../trust/head-age.ts";
import type { HighWaterMark, MarkStore } from "../trust/high-water.ts";
import {
  advanceMark,
  compareWithMark,
  isAbandoned,
  isNewer,
  MemoryMarkStore,
  pastEpochError,
  refoundingAfter,
  retryWhileBehind,
  StaleError,
  withSeen,
} from "../trust/high-water.ts";
import { consistencyFromTiles } from "../trust/tiles.ts";
import type { LogWitnessOptions } from "../trust/witnessed-heads.ts";
import { WitnessedHeads } from "../trust/witnessed-heads.ts";
import type { WritersClock } from "../trust/writers-clock.ts";
import { quorumOf, type ServerPool } from "./server-pool.ts";
import type { ReceivedHead } from "./sources.ts";

/**
 * Milliseconds to wait for further heads after the first one (`first` or `patient`) and after those of a quorum (`quorum`): a
 * multiple of the time that the first head took, within bounds.
 */
const grace = {
  first: { minMs: 300, maxMs: 1500, factor: 4 },
  patient: { minMs: 5000, maxMs: 10_000, factor: 4 },
  quorum: { minMs: 50, maxMs: 500, factor: 2 },
};

/**
 * The least wait for further heads, milliseconds, if those so far may be stale: they are behind what this client has seen,
 * or the writers, who confirm the newest state every minute, have not done so for `leaseAgeS`.
 */
const doubtful = { graceMs: 1500, leaseAgeS: 150 };

function graceFor(firstMs: number, { minMs, maxMs, factor }: (typeof grace)["first"]): number {
  return Math.min(maxMs, Math.max(minMs, factor * firstMs));
}

interface Attempt {
  /** Whether the previous one found only states before one that this client has seen. */
  readonly wasBehind: boolean;
}

const dayS = 86_400;

/** Which states a client accepts. */
export interface HeadOptions {
  /**
   * Where the client remembers the newest head that it has seen, to detect a rollback to an older certified state.
   * Default: in memory. A `MarkFile` persists it. `none` disables the check.
   */
  readonly marks?: MarkStore | "none";
  /** Maximum age in seconds of the lease of the newest head. Default: one day. `Infinity` accepts any age. */
  readonly maxAgeS?: number;
  /** Whether `newestHead` waits seconds for a quorum of the servers, so that a quick stale one cannot win. */
  readonly isPatient?: boolean;
  /** The time source for `maxAgeS`. Default: the clock of this machine. */
  readonly clock?: Pick<WritersClock, "nowMs"> | undefined;
  /** Restricts all states to those that outside witnesses have cosigned. Others throw LOG_NOT_COSIGNED. */
  readonly logWitnesses?: LogWitnessOptions | undefined;
}

/** Fetches certified states, and checks them against the age limit, the witness policy and what was seen before. */
export class HeadReader {
  readonly #pool: ServerPool;
  readonly #trust: EpochTrust;
  readonly #marks: MarkStore | undefined;
  readonly witnessed: WitnessedHeads | undefined;
  readonly #maxAgeS: number;
  readonly #clock: HeadOptions["clock"];
  readonly #firstGrace: (typeof grace)["first"];
  /** Newest lease seen before for the newest state, POSIX seconds. */
  #seenS = 0;
  #last: VerifiedHead | undefined;
  /** Resolves once the heads so far are compared and stored. */
  #markUpdates: Promise<unknown> = Promise.resolve();

  constructor(pool: ServerPool, trust: EpochTrust, options: HeadOptions) {
    this.#pool = pool;
    this.#trust = trust;
    const { marks = new MemoryMarkStore() } = options;
    this.#marks = marks === "none" ? undefined : marks;
    this.#maxAgeS = options.maxAgeS ?? dayS;
    if (Number.isNaN(Number(this.#maxAgeS)))
      throw new CodedError("USAGE", "maxAgeS is a number of seconds, or Infinity");
    this.#clock = options.clock;
    this.#firstGrace = options.isPatient === true ? grace.patient : grace.first;
    const { logWitnesses } = options;
    if (logWitnesses !== undefined && logWitnesses.policy.quorum !== "none")
      this.witnessed = new WitnessedHeads(logWitnesses, this.#pool, this.#trust);
  }

  /** The time by this client's clock, POSIX milliseconds. */
  async nowMs(): Promise<number> {
    return this.#clock?.nowMs() ?? Date.now();
  }

  async at(height?: number): Promise<VerifiedHead> {
    if (this.witnessed === undefined) return this.#certifiedHead(height);
    if (height !== undefined) return this.witnessed.at(height);
    return this.witnessed.upTo(await this.#certifiedHead());
  }

  #certifiedHead(height?: number): Promise<VerifiedHead> {
    const description = height === undefined ? "the newest state" : `the state at height ${height}`;
    return this.#pool.small(description, async (server, options) => {
      const head = await this.#pool.sources.head(server, height, options);
      return head.ok ? { ok: true, value: head.value.verified } : head;
    });
  }

  /** `onCandidate` gets the state before it is checked against the mark. */
  newest(onCandidate: (head: VerifiedHead) => void): Promise<VerifiedHead> {
    let attempts = 0;
    return retryWhileBehind(() => this.#tryNewest(onCandidate, { wasBehind: attempts++ > 0 }));
  }

  async #tryNewest(
    onCandidate: (head: VerifiedHead) => void,
    attempt: Attempt,
  ): Promise<VerifiedHead> {
    const acceptsAnyAge = this.#maxAgeS === Number.POSITIVE_INFINITY;
    const now = acceptsAnyAge ? undefined : this.#clock?.nowMs();
    const newest = (await this.#newestReported(attempt)) ?? (await this.#certifiedHead());
    const { network } = this.#trust;
    if (isFromPastEpoch(network, newest)) throw pastEpochError(newest.height, network.epoch);
    const witnessed = this.witnessed && (await this.witnessed.upTo(newest));
    onCandidate(witnessed ?? newest);
    await this.#serialise(() => this.#checkAndStoreMark(newest, witnessed?.height));
    const age = { maxAgeS: this.#maxAgeS, seenS: this.#seenS, nowMs: await now };
    checkAge(newest, age);
    if (witnessed !== undefined) checkAge(witnessed, { ...age, confirmers: "the log witnesses" });
    return witnessed ?? newest;
  }

  async #newestReported(
    attempt: Attempt = { wasBehind: false },
  ): Promise<VerifiedHead | undefined> {
    let newest: VerifiedHead | undefined;
    const heads = new Map<string, unknown>();
    for (const [server, { verified, json }] of await this.#currentHeads(attempt)) {
      heads.set(server, json);
      if (newest === undefined || isNewer(verified, newest)) newest = verified;
    }
    for (const [server, detail] of await findConvicted(this.#trust, heads))
      this.#pool.lie(server, "CONVICTED", detail);
    return newest;
  }

  /** Returns the heads that are valid in the newest epoch that any server has proven, whichever responded first. */
  async #currentHeads(attempt: Attempt): Promise<Iterable<readonly [string, ReceivedHead]>> {
    const trust = this.#trust;
    const before = trust.network;
    const asked = this.#pool.servers;
    let heads = await this.#collectHeads(attempt);
    // A server in a later epoch needs further requests, so it would lose against stale ones.
    const hasAdvanced = await trust.settle(this.#firstGrace.maxMs);
    if (hasAdvanced || this.#pool.servers.some((server) => !asked.includes(server)))
      heads = await this.#collectHeads(attempt);
    if (trust.network === before) return heads;
    return [...heads].filter(([, { json, verified }]) => {
      const again = verifyHead(trust, json);
      return again.ok && again.value.leaseS === verified.leaseS;
    });
  }

  /** Collects the heads of all servers that respond within a grace period after the first response. */
  async #collectHeads({ wasBehind }: Attempt): Promise<ReadonlyMap<string, ReceivedHead>> {
    const pool = this.#pool;
    const { servers } = pool;
    const startedMs = performance.now();
    let firstMs: number | undefined;
    const { responses, silent } = await fanOut<string, ReceivedHead>({
      selector: new OrderedSelector(servers, { atOnce: servers.length }),
      request: (server, { signal }) =>
        this.#fetchHead(server, signal).catch((error: unknown) => {
          if (!signal.aborted) pool.rememberFailure(server, error);
          throw error;
        }),
      graceMs: (heads) => {
        firstMs ??= performance.now() - startedMs;
        const isFew = heads.size < quorumOf(servers.length);
        const usualMs = graceFor(firstMs, isFew ? this.#firstGrace : grace.quorum);
        const isOld = ({ verified }: ReceivedHead): boolean =>
          Date.now() / 1000 - verified.leaseS > doubtful.leaseAgeS;
        const isDoubtful = wasBehind || heads.values().every(isOld);
        return Math.max(usualMs, isDoubtful ? doubtful.graceMs : 0);
      },
    });
    for (const server of silent) pool.rememberLate(server);
    return responses;
  }

  /** Whether this client has ever seen a published state. */
  async hasSeenState(): Promise<boolean> {
    const mark = await this.#marks?.read();
    return [mark, mark?.receipt].some((seen) => (seen?.height ?? 0) > 0);
  }

  remember(state: VerifiedHead): Promise<void> {
    return this.#serialise(async () => {
      const mark = await this.#marks?.read();
      const next = withSeen(mark, state);
      if (next !== mark) await this.#marks?.write(next);
    });
  }

  /** Returns the newest state that any server proves, however old it is. */
  async latest(): Promise<VerifiedHead> {
    const latest = (await this.#newestReported()) ?? (await this.#certifiedHead());
    return this.witnessed?.upTo(latest) ?? latest;
  }

  /** Returns `root`, that of the takedown notices at a state, or that of later ones that this client has read. */
  latestNotices(head: VerifiedHead, root: Digest | undefined): Promise<Digest | undefined> {
    // A committee that has ended could have invented the state.
    const isPast = isFromPastEpoch(this.#trust.network, head);
    return this.#serialise(async () => {
      const stored = await this.#marks?.read();
      // The heights of a lost history say nothing about those of the new one.
      if ([stored, stored?.receipt].some((one) => one && refoundingAfter(this.#trust, one)))
        return root;
      const mark = withSeen(stored, head);
      const seen = mark.notices;
      if (seen !== undefined && seen.height >= head.height) return seen.root;
      if (root !== undefined && root !== seen?.root && !isPast)
        await this.#marks?.write({ ...mark, notices: { root, height: head.height } });
      return root ?? seen?.root;
    });
  }

  /** Runs one change of the mark at a time: a concurrent call with an older head must not replace a newer mark. */
  #serialise<T>(change: () => Promise<T>): Promise<T> {
    const changed = this.#markUpdates.then(change);
    this.#markUpdates = changed.catch(() => undefined);
    return changed;
  }

  /** Checks a head against the high-water mark, and stores it before it is used. */
  async #checkAndStoreMark(head: VerifiedHead, witnessed: number | undefined): Promise<void> {
    if (this.#marks === undefined) return;
    const mark = await this.#marks.read();
    // A longer log was confirmed later in fact. If its lease is earlier, the writers' clocks have been set back.
    this.#seenS = mark?.logSize === head.logSize ? mark.leaseS : 0;
    const compare = (mark: HighWaterMark): Promise<void> =>
      this.#pool.small<void>("a consistency proof for the transparency log", (server, options) =>
        compareWithMark(this.#trust, { mark, head }, (from, to) =>
          consistencyFromTiles((tile) => this.#pool.sources.of(server).tile(tile, options), {
            from,
            to,
          }),
        ),
      );
    await Promise.all([mark?.receipt ?? [], mark ?? []].flat().map(compare));
    // Another program may have reset the mark, but the callers of this one have cached states by their height.
    if (this.#last && isAbandoned(this.#trust, this.#last))
      throw new StaleError(
        "REFOUNDED",
        `the network has continued without height ${this.#last.height}, which this program has used; start it again`,
      );
    this.#last = head;
    // Another program may have advanced the mark meanwhile.
    const stored = await this.#marks.read();
    const next = advanceMark(stored, head, witnessed);
    if (next !== stored) await this.#marks.write(next);
  }

  async #fetchHead(server: string, signal: AbortSignal): Promise<ReceivedHead> {
    const timeoutMs = this.#pool.timeoutMs / 3;
    const onProgress = this.#pool.timeRequest(server);
    const head = await this.#pool.sources.head(server, undefined, {
      timeoutMs,
      signal,
      onProgress,
    });
    if (head.ok) return head.value;
    const { code, detail } = head.error;
    this.#pool.lie(server, code, detail);
    throw new CodedError(code, detail);
  }
}
