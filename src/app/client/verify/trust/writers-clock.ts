import { mkdir, readFile, writeFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import type { Digest } from "../../../../core/base/index.ts";
import type { Trust } from "../../../../core/proof/index.ts";
import { readAgreedOffset } from "./clock-reading.ts";

/** Clock offset in milliseconds up to which the local clock counts as correct. */
const toleratedMs = 5000;
/** Milliseconds until the next comparison: after a successful one, and after one without a result. */
const validityMs = { compared: 3_600_000, unknown: 600_000 };

/** When the clock of this machine was last compared with those of the writers. */
interface Comparison {
  readonly atMs: number;
  readonly isRight: boolean;
}

/** Records in a file when the local clock was compared, so that not every command queries the writers. */
export class ClockFile {
  readonly #path: string;

  constructor(directory: string, group: Digest) {
    this.#path = join(directory, `${group}.clock`);
  }

  /** Returns `undefined` for a missing or damaged file: the clocks are compared again. */
  async read(): Promise<Comparison | undefined> {
    const text = await readFile(this.#path, "utf8").catch(() => "");
    const [, atMs, result] = /^(\d{1,15}) (right|unknown)\n$/.exec(text) ?? [];
    return atMs === undefined ? undefined : { atMs: Number(atMs), isRight: result === "right" };
  }

  async write({ atMs, isRight }: Comparison): Promise<void> {
    await mkdir(dirname(this.#path), { recursive: true, mode: 0o700 }).catch(() => undefined);
    const text = `${atMs} ${isRight ? "right" : "unknown"}\n`;
    await writeFile(this.#path, text, { mode: 0o600 }).catch(() => undefined);
  }
}

interface Offset extends Comparison {
  /** Time since this process started; `undefined` if another process made the comparison. */
  readonly upMs: number | undefined;
  readonly aheadMs: number;
}

/**
 * A clock that follows the writers' clocks, of which f may be Byzantine. It queries them once an hour. While too few
 * respond, it uses the local clock.
 */
export class WritersClock {
  readonly #trust: Trust;
  readonly #file: ClockFile | undefined;
  readonly #onWrong: (aheadMs: number) => void;
  #lastComparison: Offset | undefined;
  #pendingRead: Promise<number> | undefined;

  /** `onWrong` is called if the local clock is wrong, with how far the writers are ahead of it. */
  constructor(
    trust: Trust,
    { file, onWrong = () => undefined }: { file?: ClockFile; onWrong?: (aheadMs: number) => void },
  ) {
    this.#trust = trust;
    this.#file = file;
    this.#onWrong = onWrong;
  }

  /** POSIX milliseconds. Concurrent calls share one comparison. */
  nowMs(): Promise<number> {
    this.#pendingRead ??= this.#read().finally(() => {
      this.#pendingRead = undefined;
    });
    return this.#pendingRead;
  }

  async #read(): Promise<number> {
    const last = this.#lastComparison ?? (await this.#loadSaved());
    if (last !== undefined && isRecent(last) && !wasSet(last)) return Date.now() + last.aheadMs;
    const agreed = await readAgreedOffset(this.#trust);
    const isRight =
      agreed !== undefined && agreed.fromMs < toleratedMs && agreed.toMs > -toleratedMs;
    const aheadMs = agreed === undefined || isRight ? 0 : (agreed.fromMs + agreed.toMs) / 2;
    const atMs = Date.now();
    const upMs = performance.now();
    this.#lastComparison = { atMs, upMs, isRight: agreed !== undefined, aheadMs };
    if (aheadMs === 0) await this.#file?.write(this.#lastComparison);
    else this.#onWrong(aheadMs);
    return Date.now() + aheadMs;
  }

  async #loadSaved(): Promise<Offset | undefined> {
    const saved = await this.#file?.read();
    return saved && { ...saved, upMs: undefined, aheadMs: 0 };
  }
}

/** Whether the local clock has been set since the comparison. */
function wasSet({ atMs, upMs }: Offset): boolean {
  if (upMs === undefined) return false;
  return Math.abs(Date.now() - atMs - (performance.now() - upMs)) > toleratedMs;
}

/** Whether a comparison is still valid. It is not if the clock has been set back to before it. */
function isRecent({ atMs, isRight }: Comparison): boolean {
  const agoMs = Date.now() - atMs;
  return agoMs >= 0 && agoMs < (isRight ? validityMs.compared : validityMs.unknown);
}
