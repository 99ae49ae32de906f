import { createHash, randomUUID } from "node:crypto";
import { mkdirSync, readFileSync, realpathSync, statSync, writeFileSync } from "node:fs";
import { uptime } from "node:os";
import { dirname, join } from "node:path";
import { type Digest, isDigest } from "../../../core/base/index.ts";
import { isAlive } from "./export-target.ts";
import { defaultPartDirectory } from "./export-tree.ts";

/** The state in which the last download left a directory. */
export interface CopyState {
  /** The directory of a tree that it was equal to. */
  readonly root: Digest;
  /** Whether it had other files too. */
  readonly hasExtraneous: boolean;
}

/** Two estimates of the time of one boot differ by less than this, unless the clock was set. Milliseconds. */
const bootToleranceMs = 5000;
const bootedAtMs = (): number => Date.now() - uptime() * 1000;

/** Returns what tells the files about an existing directory from those about others. */
export function copyName(directory: string): string {
  return createHash("sha256").update(realpathSync(directory)).digest("hex").slice(0, 32);
}

/**
 * Remembers which version of a tree a local copy holds, so that the next download can fetch only the changes. While
 * downloads run, the record lists their processes instead. Calls are synchronous, so that others rarely come between.
 */
export class CopyRecord {
  readonly #file: string;
  readonly #directory: string;
  readonly #filter: string;
  /** The text of the record as this process has last read or written it. */
  #text: string;
  /** Whether no other download was seen. */
  #isAlone = false;

  /** Reads the record of an existing directory below `caches`. It holds only for the same `filter`. */
  constructor(caches: string, directory: string, filter = "") {
    this.#filter = filter;
    this.#file = join(caches, `copy-${copyName(directory)}.json`);
    this.#directory = directory;
    this.#text = this.#load();
  }

  /** Returns `undefined` if the record is missing, damaged or outdated. */
  read(): CopyState | undefined {
    const { identity, root, hasExtraneous } = parse(this.#text);
    return identity === this.#identity() && isDigest(root)
      ? { root, hasExtraneous: hasExtraneous !== false }
      : undefined;
  }

  /** Call it before the directory is changed: an interrupted download leaves no single version. */
  begin(): void {
    const text = this.#load();
    const others = [parse(text)["running"]]
      .flat()
      .filter((pid) => typeof pid === "number" && pid > 0 && pid !== process.pid && isAlive(pid));
    this.#isAlone = text === this.#text && others.length === 0;
    this.#save({ running: [...others, process.pid], id: randomUUID() });
  }

  /** Records the result, unless another download has overlapped with this one: the copy may then mix two versions. */
  finish(state: CopyState): void {
    if (this.#isAlone && this.#load() === this.#text)
      this.#save({ ...state, identity: this.#identity() });
  }

  /**
   * Tells the directory from a later one at the same path. Every download changes one of the two times, even one that
   * has another home or cannot write the record.
   */
  #identity(): string {
    return [this.#directory, join(this.#directory, defaultPartDirectory)]
      .map((path) => statSync(path, { throwIfNoEntry: false }))
      .map((stat) => `${stat?.ino} ${stat?.ctimeMs}`)
      .join(" ")
      .concat(this.#filter);
  }

  #load(): string {
    try {
      return readFileSync(this.#file, "utf8");
    } catch {
      return "";
    }
  }

  #save(fields: object): void {
    const text = JSON.stringify({ ...fields, bootMs: bootedAtMs() });
    try {
      mkdirSync(dirname(this.#file), { recursive: true, mode: 0o700 });
      writeFileSync(this.#file, text, { mode: 0o600 });
      this.#text = text;
    } catch {
      // Without a writable home, the next run only takes longer.
      this.#isAlone = false;
    }
  }
}

/** Ignores a record from before the last boot: small files are not synced, so a power cut may have emptied them. */
function parse(text: string): Readonly<Record<string, unknown>> {
  try {
    const fields = JSON.parse(text);
    return Math.abs(fields.bootMs - bootedAtMs()) < bootToleranceMs ? fields : {};
  } catch {
    return {};
  }
}
