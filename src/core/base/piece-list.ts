import { concatBytes } from "./bytes.ts";

/** A piece costs a few hundred bytes of memory beyond its length. From this length on, that does not matter. */
const smallBytes = 4096;

/** Collects a body whose sender chooses how it is divided. It joins small pieces, so memory follows the bytes alone. */
export class PieceList {
  /** Bound: the caller limits `length`. */
  readonly #pieces: Uint8Array[] = [];
  /** Bound: less than `smallBytes` in all. */
  #small: Uint8Array[] = [];
  #smallLength = 0;
  length = 0;

  push(piece: Uint8Array): void {
    if (piece.length === 0) return;
    this.length += piece.length;
    this.#small.push(piece);
    this.#smallLength += piece.length;
    if (this.#smallLength >= smallBytes) this.#flush();
  }

  #flush(): void {
    const small = this.#small;
    this.#pieces.push(...(small.length > 1 ? [concatBytes(small)] : small));
    this.#small = [];
    this.#smallLength = 0;
  }

  /** All bytes so far, in order. */
  get pieces(): readonly Uint8Array[] {
    this.#flush();
    return this.#pieces;
  }
}
