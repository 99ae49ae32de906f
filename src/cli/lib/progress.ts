import { SingleBar } from "cli-progress";
import { bytesText, printable } from "./output.ts";

/** What a piece of work counts. */
export type Unit = "bytes" | "files" | "hosts";

/** Where progress is shown: standard error, unless a test replaces it. */
export type Screen = Pick<NodeJS.WriteStream, "isTTY" | "write">;

export interface Progress {
  /** `total` is undefined if nobody knows it yet. */
  update(done: number, total: number | undefined): void;
  /** Ends the work, whether it succeeded or not. */
  stop(): void;
}

/** Work that takes longer says so even where no bar can be shown, milliseconds. */
const longMs = 10_000;
/** The speed is that of this time before now, milliseconds: the start may have been much faster. */
const windowMs = 10_000;
/** Time between two samples of the speed, milliseconds. */
const sampleEveryMs = 250;

/**
 * Shows the progress of work on standard error: as a bar on a terminal; elsewhere, where every update would be a line
 * of some log, as one line once the work has taken long, and one at its end.
 */
export function progressBar(label: string, unit: Unit, screen: Screen = process.stderr): Progress {
  const pace = new Pace(unit, Date.now());
  return screen.isTTY ? barOn(screen, label, pace) : linesOn(screen, label, pace);
}

function barOn(screen: Screen, label: string, pace: Pace): Progress {
  const bar = new SingleBar({
    format: () => printable(`${label} ${drawn(pace)}${pace.text(Date.now())}`),
    // Whoever interrupts the command would be left without a cursor, or with a terminal that cuts lines off.
    hideCursor: false,
    linewrap: true,
    stream: screen as NodeJS.WriteStream,
    clearOnComplete: true,
  });
  let isStarted = false;
  return {
    update: (done, total) => {
      pace.update(done, total, Date.now());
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

/** The bar with its percentage; nothing while the total is unknown. */
function drawn({ share }: Pace): string {
  if (share === undefined) return "";
  const full = Math.floor(share * barLength);
  return `${"█".repeat(full)}${"░".repeat(barLength - full)} ${Math.floor(share * 100)}% `;
}

function linesOn(screen: Screen, label: string, pace: Pace): Progress {
  const say = (text: string): void => void screen.write(`${printable(`${label}: ${text}`)}\n`);
  let isLong = false;
  const timer = setTimeout(() => {
    isLong = true;
    say(`still at work (${pace.text(Date.now())})`);
  }, longMs);
  timer.unref();
  return {
    update: (done, total) => pace.update(done, total, Date.now()),
    stop: () => {
      clearTimeout(timer);
      if (isLong) say(`ended after ${timeText(pace.ageMs(Date.now()))} (${pace.amount})`);
    },
  };
}

/** Amount, speed and time left of some work. */
class Pace {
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

  /** The share that is done, 0 to 1; `undefined` if the total is unknown or nothing is to do. */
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
    // Others may still have to do their part, such as the writers that order an update.
    if (this.#done === this.#total) return `${this.amount}, finishing`;
    const [oldest] = this.#samples;
    const ms = atMs - (oldest?.atMs ?? atMs);
    // The first moments say nothing about the speed.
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
