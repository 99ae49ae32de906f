import { mkdir, readFile, writeFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import type { Digest } from "../../../../core/base/index.ts";
import type { Trust } from "../../../../core/proof/index.ts";
import { readAgreed } from "./clock-reading.ts";

/** A clock that is this wrong counts as right, milliseconds. */
const toleratedMs = 5000;
/** How long the clock of this machine counts as right after it was compared, and after nobody could tell, milliseconds. */
const trustedMs = { compared: 3_600_000, unknown: 600_000 };

/** When the clock of this machine was last compared with those of the writers. */
interface Compared {
  readonly atMs: number;
  readonly isRight: boolean;
}

/** Remembers in a file that the clock of this machine was compared, so that not every command asks. */
export class ClockFile {
  readonly #path: string;

  constructor(directory: string, group: Digest) {
    this.#path = join(directory, `${group}.clock`);
  }

  /** Returns `undefined` for a missing or damaged file: the clocks are compared again. */
  async read(): Promise<Compared | undefined> {
    const text = await readFile(this.#path, "utf8").catch(() => "");
    const [, atMs, how] = /^(\d{1,15}) (right|unknown)\n$/.exec(text) ?? [];
    return atMs === undefined ? undefined : { atMs: Number(atMs), isRight: how === "right" };
  }

  async write({ atMs, isRight }: Compared): Promise<void> {
    await mkdir(dirname(this.#path), { recursive: true, mode: 0o700 }).catch(() => undefined);
    const text = `${atMs} ${isRight ? "right" : "unknown"}\n`;
    await writeFile(this.#path, text, { mode: 0o600 }).catch(() => undefined);
  }
}

interface Offset extends Compared {
  /** Time since this process began; `undefined` if another process compared. */
  readonly upMs: number | undefined;
  readonly aheadMs: number;
}

/**
 * Tells the time by the clocks of the writers, of which f may lie. It asks them once an hour. While too few answer, it is
 * the clock of this machine.
 */
export class WritersClock {
  readonly #trust: Trust;
  readonly #file: ClockFile | undefined;
  readonly #onWrong: (aheadMs: number) => void;
  #compared: Offset | undefined;
  #asking: Promise<number> | undefined;

  /** `onWrong` is told by how much the writers are ahead of a wrong clock of this machine. */
  constructor(
    trust: Trust,
    { file, onWrong = () => undefined }: { file?: ClockFile; onWrong?: (aheadMs: number) => void },
  ) {
    this.#trust = trust;
    this.#file = file;
    this.#onWrong = onWrong;
  }

  /** POSIX milliseconds. All who ask while the clocks are compared wait for the same answers. */
  nowMs(): Promise<number> {
    this.#asking ??= this.#ask().finally(() => {
      this.#asking = undefined;
    });
    return this.#asking;
  }

  async #ask(): Promise<number> {
    const known = this.#compared ?? (await this.#remembered());
    if (known !== undefined && isRecent(known) && !wasSet(known)) return Date.now() + known.aheadMs;
    const agreed = await readAgreed(this.#trust);
    const isRight =
      agreed !== undefined && agreed.fromMs < toleratedMs && agreed.toMs > -toleratedMs;
    const aheadMs = agreed === undefined || isRight ? 0 : (agreed.fromMs + agreed.toMs) / 2;
    const [atMs, upMs] = [Date.now(), performance.now()];
    this.#compared = { atMs, upMs, isRight: agreed !== undefined, aheadMs };
    if (aheadMs === 0) await this.#file?.write(this.#compared);
    else this.#onWrong(aheadMs);
    return Date.now() + aheadMs;
  }

  async #remembered(): Promise<Offset | undefined> {
    const found = await this.#file?.read();
    return found && { ...found, upMs: undefined, aheadMs: 0 };
  }
}

/** Whether somebody set the clock of this machine after it was compared. */
function wasSet({ atMs, upMs }: Offset): boolean {
  if (upMs === undefined) return false;
  return Math.abs(Date.now() - atMs - (performance.now() - upMs)) > toleratedMs;
}

/** A clock that was set back since then is compared again. */
function isRecent({ atMs, isRight }: Compared): boolean {
  const agoMs = Date.now() - atMs;
  return agoMs >= 0 && agoMs < (isRight ? trustedMs.compared : trustedMs.unknown);
}
