import { setTimeout as sleep } from "node:timers/promises";
import type { Fault } from "../../../core/base/index.ts";
import { Digest, KeyedRateLimiter } from "../../../core/base/index.ts";
import type { Network } from "../../../core/committee/index.ts";
import type { Submission } from "../../../core/consensus/index.ts";
import { segmentOf } from "../../../core/consensus/index.ts";
import { encodeHeld, messageKinds } from "../../../core/mirror/index.ts";
import type { HostInput } from "../../../core/replica/index.ts";
import { call, statusEndpoint } from "../../shared/api/index.ts";
import { CachedTask } from "./cached-task.ts";

/** How long a request waits for its probe, and how long a submission may wait before that is a stall, milliseconds. */
const waitMs = { probe: 3000, stall: 15_000, poll: 25 };
/** Anyone can request a probe, and each stays in the write-ahead log. */
const rate = { burst: 60, everyMs: 60_000 };
/** Requests within this time share one probe, milliseconds. */
const sharedMs = 500;

interface ProbedWriter {
  /** Its submissions that are not ordered yet, oldest first. */
  readonly unordered: readonly Submission[];
  readonly vitals: { readonly lastCommit: number };
  readonly submitFault: Fault | undefined;
  pushAndWait(input: HostInput): Promise<unknown>;
}

/** Collects fresh evidence that a writer's messages get ordered, and that it can reach the other writers. */
export class WriterProbe {
  readonly #writer: ProbedWriter;
  readonly #peers: Network["writers"];
  readonly #limiter = new KeyedRateLimiter<"probe">(rate);
  /** A vote for an update that does not exist has no effect in any protocol version. */
  readonly #segment = segmentOf(messageKinds.held, [encodeHeld([Digest("0".repeat(64))])]);
  readonly #shared = new CachedTask(sharedMs, () =>
    Promise.all([this.#order(), this.#contactPeers()]),
  );
  #isQueued = false;
  #waiting: { readonly commit: number; readonly sinceMs: number } | undefined;
  #unreachable = { names: [] as readonly string[], untilMs: 0 };

  constructor(writer: ProbedWriter, peers: Network["writers"]) {
    this.#writer = writer;
    this.#peers = peers;
  }

  /** The writers whose HTTP port did not respond to a probe in the last minute. */
  get unreachable(): readonly string[] {
    return performance.now() < this.#unreachable.untilMs ? this.#unreachable.names : [];
  }

  /** Whether submissions have waited without a commit, since an earlier call. */
  noticeStall(): boolean {
    const commit = this.#writer.vitals.lastCommit;
    if (this.#writer.unordered.length === 0 && !this.#isQueued) this.#waiting = undefined;
    else if (this.#waiting?.commit !== commit)
      this.#waiting = { commit, sinceMs: performance.now() };
    return this.#waiting !== undefined && performance.now() > this.#waiting.sinceMs + waitMs.stall;
  }

  /** Returns whether the newest probe has been ordered. Under a flood of requests, that is up to a minute old. */
  async run(): Promise<boolean> {
    const [isOrdered] = await this.#shared.get();
    return isOrdered;
  }

  get #isPending(): boolean {
    return (
      this.#isQueued || this.#writer.unordered.some(({ segment }) => segment === this.#segment)
    );
  }

  async #order(): Promise<boolean> {
    const endMs = performance.now() + waitMs.probe;
    if (this.#writer.submitFault !== undefined) return this.#commitsBefore(endMs);
    if (!this.#isPending && this.#limiter.take("probe", performance.now())) {
      this.#isQueued = true;
      void this.#writer
        .pushAndWait({ type: "submit", ticket: 0, segment: this.#segment })
        .then(() => {
          this.#isQueued = false;
        });
    }
    while (this.#isPending && performance.now() < endMs) await sleep(waitMs.poll);
    return !this.#isPending;
  }

  /** A writer that takes no submissions can only watch for commits. */
  async #commitsBefore(endMs: number): Promise<boolean> {
    const { lastCommit } = this.#writer.vitals;
    while (this.#writer.vitals.lastCommit === lastCommit && performance.now() < endMs)
      await sleep(waitMs.poll);
    return this.#writer.vitals.lastCommit !== lastCommit;
  }

  async #contactPeers(): Promise<void> {
    const limits = { timeoutMs: waitMs.probe, deadlineMs: waitMs.probe };
    const statuses = await Promise.all(
      this.#peers.map(({ http }) => call(http, statusEndpoint, {}, limits).catch(() => undefined)),
    );
    const names = this.#peers
      .filter(({ nodeKey }, i) => statuses[i]?.nodeKey !== nodeKey)
      .map(({ name }) => name);
    this.#unreachable = { names, untilMs: performance.now() + rate.everyMs };
  }
}
