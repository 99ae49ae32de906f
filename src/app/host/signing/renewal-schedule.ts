// When published files are scanned for missing signatures, and what kept the last scan from signing them.

/** First and longest delay before unsigned files are retried, milliseconds. */
const retryMs = 60_000;
const retryMaxMs = 32 * 60_000;
/** Obstacles that are remembered for each job. Once they end, the next scan finds the others. */
const obstaclesMax = 100;

/** Why a file was not signed. */
export interface Obstacle {
  readonly path: string;
  readonly reason: string;
  /** `final` and `intended` ones last until the replicated state changes. `intended` ones are not reported. */
  readonly kind: "transient" | "final" | "intended";
  /** Whether the state that caused it is unchanged. */
  readonly isCurrent: () => boolean;
}

/** One attempt to sign the files of a job. */
export class Attempt {
  /** Files that this attempt leaves out, each with the format. Bound: the unsigned files of one tree. */
  readonly skipped = new Set<string>();
  /** Bound: `obstaclesMax` (100) of each kind. */
  readonly obstacles: Obstacle[] = [];
  /** The day in order time, counted from the Unix epoch. */
  readonly day: number;
  /** Whether the day or the rules have changed, or the attempt has ended. */
  readonly isObsolete: () => boolean;

  constructor(day: number, isObsolete: () => boolean) {
    this.day = day;
    this.isObsolete = isObsolete;
  }

  note(obstacle: Obstacle): void {
    const count = this.obstacles.filter(({ kind }) => kind === obstacle.kind).length;
    if (count < obstaclesMax) this.obstacles.push(obstacle);
  }
}

/** A quorum must retry at the same time, so each retry begins at a multiple of its backoff in order time. */
function retryDelayMs(failures: number, nowMs: number): number {
  const backoffMs = Math.min(retryMaxMs, retryMs * 2 ** failures);
  return backoffMs - (nowMs % backoffMs);
}

/** Schedules the attempts of one job: the files of a tree that one key signs. */
export class RenewalSchedule {
  readonly #clock: { readonly nowMs: number };
  /** The rules and the day of the last attempt. */
  #inputs: string | undefined;
  #running: Attempt | undefined;
  #retryAtMs = Number.POSITIVE_INFINITY;
  /** Consecutive attempts that left files unsigned. */
  #failures = 0;
  /** Those of the last attempt that ended. Bound: `obstaclesMax` (100) of each kind. */
  #obstacles: readonly Obstacle[] = [];
  /** The root of all trees when the obstacles were last examined. */
  #examinedTrees: string | undefined;
  /** Whether the tree has changed since the last attempt began, in a way that calls for another. */
  #isStale = false;
  /** Whether an update has been published without its signatures since the last attempt began. */
  #hasTimedOut = false;
  /** Whether the last attempt had a reason to expect unsigned files, and has not dealt with them all. */
  #isInDoubt = false;

  constructor(clock: { readonly nowMs: number }) {
    this.#clock = clock;
  }

  /** The first obstacle that needs an operator's attention. */
  get obstacle(): Obstacle | undefined {
    return this.#obstacles.find(({ kind, isCurrent }) => kind !== "intended" && isCurrent());
  }

  /** Whether files may lack signatures without an {@link obstacle} that says so. */
  get isUnchecked(): boolean {
    return (this.#hasTimedOut || this.#isInDoubt) && this.obstacle === undefined;
  }

  markTimedOut(): void {
    this.#hasTimedOut = true;
  }

  markStale(): void {
    this.#isStale = true;
  }

  cancel(): void {
    this.#running = undefined;
  }

  /** Starts an attempt if one is due. `sign` resolves to false if the attempt was cut short. */
  poll(
    now: { readonly inputs: string; readonly day: number; readonly trees: string | undefined },
    sign: (attempt: Attempt) => Promise<boolean>,
  ): void {
    const isNew = this.#inputs !== now.inputs;
    this.#retryIfUnblocked(now.trees);
    if (!isNew && performance.now() < this.#retryAtMs) return;
    if (isNew) this.#failures = 0;
    this.#isInDoubt ||= isNew || this.#hasTimedOut;
    [this.#isStale, this.#hasTimedOut] = [false, false];
    const attempt: Attempt = new Attempt(now.day, () => this.#running !== attempt);
    [this.#inputs, this.#running, this.#retryAtMs] = [
      now.inputs,
      attempt,
      Number.POSITIVE_INFINITY,
    ];
    void sign(attempt).then((isComplete) => this.#finish(attempt, { isComplete, isNew }));
  }

  #retryIfUnblocked(trees: string | undefined): void {
    const isIdle = this.#running === undefined && this.#retryAtMs === Number.POSITIVE_INFINITY;
    if (isIdle && this.#isStale) return this.#retryAfter(0);
    if (!isIdle || trees === this.#examinedTrees) return;
    this.#examinedTrees = trees;
    if (!this.#obstacles.every(({ isCurrent }) => isCurrent())) this.#retryAfter(0);
  }

  #retryAfter(failures: number): void {
    this.#retryAtMs = performance.now() + retryDelayMs(failures, this.#clock.nowMs);
  }

  #finish(
    { obstacles, isObsolete }: Attempt,
    { isComplete, isNew }: { readonly isComplete: boolean; readonly isNew: boolean },
  ): void {
    if (isObsolete()) return;
    const lasting = obstacles.filter(({ kind }) => kind !== "transient");
    // A single failure is usual after a restart.
    const hasFailedBefore =
      this.#failures > 0 || this.#obstacles.some(({ kind }) => kind === "transient");
    this.#obstacles = hasFailedBefore ? [...obstacles] : lasting;
    [this.#running, this.#examinedTrees] = [undefined, undefined];
    this.#isInDoubt = !isComplete || lasting.length < obstacles.length;
    if (this.#isInDoubt) return this.#retryAfter(this.#failures++);
    this.#failures = 0;
    // Updates that were signed under the previous rules may have been published meanwhile.
    if (isNew) this.#retryAtMs = performance.now() + retryMs;
  }
}
