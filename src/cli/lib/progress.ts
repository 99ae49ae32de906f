import { SingleBar } from "cli-progress";
import { bytesText } from "../../core/base/index.ts";
import { printable } from "./output.ts";

/** The unit in which progress is counted. */
export type Unit = "bytes" | "files" | "hosts";

/** Where progress is shown: standard error, unless a test replaces it. */
export type Screen = Pick<NodeJS.WriteStream, "isTTY" | "write">;

export interface Progress {
  /** `total` is undefined while it is unknown. */
  update(done: number, total: number | undefined): void;
  /** Ends the work, whether it succeeded or not. */
  stop(): void;
}

/** Without a terminal, work that takes longer than this prints a line, milliseconds. */
const longMs = 10_000;
/** The speed is averaged over this window, since the start may have been much faster. Milliseconds. */
const windowMs = 10_000;
/** Time between two samples of the speed, milliseconds. */
const sampleEveryMs = 250;

/**
 * Shows progress on standard error. A terminal gets a bar. Other output is usually a log, so it gets one line after ten
 * seconds of work, and then one at the end.
 */
export function progressBar(label: string, unit: Unit, screen: Screen = process.stderr): Progress {
  const meter = new ProgressMeter(unit, Date.now());
  return screen.isTTY ? terminalProgress(screen, label, meter) : logProgress(screen, label, meter);
}

function terminalProgress(screen: Screen, label: string, meter: ProgressMeter): Progress {
  const bar = new SingleBar({
    format: () => printable(`${label} ${drawBar(meter)}${meter.text(Date.now())}`),
    // Otherwise an interrupted command would leave the terminal without a cursor, or without line wrapping.
    hideCursor: false,
    linewrap: true,
    stream: screen as NodeJS.WriteStream,
    clearOnComplete: true,
  });
  let isStarted = false;
  return {
    update: (done, total) => {
      meter.update(done, total, Date.now());
      if (!isStarted) bar.start(0, 0);
      isStarted = true;
      bar.update(done);
    },
    stop: () => {
      if (isStarted) bar.stop();
    },
  };
}

/** Characters of a bar. */
const barLength = 20;

/** Draws the bar with its percentage; empty while the total is unknown. */
function drawBar({ share }: ProgressMeter): string {
  if (share === undefined) return "";
  const full = Math.floor(share * barLength);
  return `${"█".repeat(full)}${"░".repeat(barLength - full)} ${Math.floor(share * 100)}% `;
}

function logProgress(screen: Screen, label: string, meter: ProgressMeter): Progress {
  const print = (text: string): void => void screen.write(`${printable(`${label}: ${text}`)}\n`);
  let isLong = false;
  // The intervals grow, so that a transfer of days does not fill the log.
  const reportAfter = (ms: number): NodeJS.Timeout =>
    setTimeout(() => {
      isLong = true;
      print(`in progress (${meter.text(Date.now())})`);
      timer = reportAfter(Math.min(6 * ms, 3_600_000));
    }, ms).unref();
  let timer = reportAfter(longMs);
  return {
    update: (done, total) => meter.update(done, total, Date.now()),
    stop: () => {
      clearTimeout(timer);
      if (isLong) print(`ended after ${timeText(meter.ageMs(Date.now()))} (${meter.amount})`);
    },
  };
}

/** Tracks the amount done, the speed and the remaining time. */
class ProgressMeter {
  readonly #unit: Unit;
  readonly #startedMs: number;
  readonly #samples: { readonly atMs: number; readonly done: number }[];
  #done = 0;
  #total: number | undefined;

  constructor(unit: Unit, atMs: number) {
    this.#unit = unit;
    this.#startedMs = atMs;
    this.#samples = [{ atMs, done: 0 }];
  }

  update(done: number, total: number | undefined, atMs: number): void {
    this.#done = done;
    this.#total = total;
    if (atMs < (this.#samples.at(-1)?.atMs ?? 0) + sampleEveryMs) return;
    this.#samples.push({ atMs, done });
    while ((this.#samples[1]?.atMs ?? atMs) < atMs - windowMs) this.#samples.shift();
  }

  /** The fraction that is done, 0 to 1; `undefined` if the total is unknown or zero. */
  get share(): number | undefined {
    return this.#total === undefined || this.#total === 0
      ? undefined
      : Math.min(1, this.#done / this.#total);
  }

  ageMs(atMs: number): number {
    return atMs - this.#startedMs;
  }

  /** What is done, with its unit: `1.2 GiB of 3.0 GiB`. */
  get amount(): string {
    if (this.#total === undefined) return amountText(this.#done, this.#unit);
    const done = this.#unit === "bytes" ? bytesText(this.#done) : this.#done;
    return `${done} of ${amountText(this.#total, this.#unit)}`;
  }

  /** For example `1.2 GiB of 3.0 GiB, 12.3 MiB/s, 2 min left`. */
  text(atMs: number): string {
    if (this.#total === 0) return "finishing";
    // Remote work may remain, such as the writers committing an update.
    if (this.#done === this.#total) return `${this.amount}, finishing`;
    const [oldest] = this.#samples;
    const ms = atMs - (oldest?.atMs ?? atMs);
    // The first second is too short to estimate the speed.
    const perS = ms < 1000 ? 0 : ((this.#done - (oldest?.done ?? 0)) / ms) * 1000;
    if (perS <= 0) return this.amount;
    const speed = `${amountText(perS < 10 ? Number(perS.toFixed(1)) : Math.round(perS), this.#unit)}/s`;
    const left = this.#total === undefined ? 0 : (this.#total - this.#done) / perS;
    return `${this.amount}, ${speed}${left > 0 ? `, ${timeText(left * 1000)} left` : ""}`;
  }
}

function amountText(count: number, unit: Unit): string {
  return unit === "bytes" ? bytesText(Math.round(count)) : `${count} ${unit}`;
}

/** For example `8 s`, `2 min` or `3 h 20 min`. */
function timeText(ms: number): string {
  const seconds = Math.max(1, Math.round(ms / 1000));
  if (seconds < 100) return `${seconds} s`;
  const minutes = Math.round(seconds / 60);
  return minutes < 100 ? `${minutes} min` : `${Math.floor(minutes / 60)} h ${minutes % 60} min`;
}
