import { demand } from "./package-format.ts";

const mebibyte = 1024 * 1024;
/** An archive may unpack to this many bytes, or to this multiple of its size. */
const expansionMax = { bytes: 256 * mebibyte, factor: 40 };
/** The entries of an archive, with its extension headers, and the characters of all their names. */
const entriesMax = { count: 200_000, characters: 24 * mebibyte };

/** How long reading a file of some size may take, milliseconds: a minute, and a second for each megabyte. */
export const readingMsMax = (size: number): number => 60_000 + size / 1000;

/** What reading one package may cost. Each method throws BAD_PACKAGE once its bytes, entries or time are used up. */
export class ReadBudget {
  readonly #bytesMax: number;
  readonly #endMs: number;
  readonly #used = { bytes: 0, count: 0, characters: 0 };

  constructor(
    size: number,
    bytesMax: number = Math.max(expansionMax.bytes, expansionMax.factor * size),
  ) {
    this.#bytesMax = bytesMax;
    this.#endMs = performance.now() + readingMsMax(size);
  }

  onUnpacked(bytes: number): void {
    this.#used.bytes += bytes;
    demand(
      this.#used.bytes <= this.#bytesMax,
      `it unpacks to more than ${Math.floor(this.#bytesMax / mebibyte)} MiB`,
    );
    this.#checkTime();
  }

  onEntry(name: string): void {
    const used = this.#used;
    used.characters += name.length;
    demand(
      ++used.count <= entriesMax.count && used.characters <= entriesMax.characters,
      "it has too many files",
    );
    this.#checkTime();
  }

  #checkTime(): void {
    demand(performance.now() < this.#endMs, "reading it takes too long");
  }
}
