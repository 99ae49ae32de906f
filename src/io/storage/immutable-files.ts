import type { Adopt } from "./pack-salvage.ts";

/** The immutable files of a blob store. */
export interface ImmutableFiles {
  /** Yields the names of the packs and of these large files; by default of all, which scans the index of blobs. */
  names(large?: Iterable<string>): AsyncIterable<string>;
  /** Reads a whole file. Returns false if it is damaged. */
  isIntact(name: string): Promise<boolean>;
  /** Whether the local disk has a complete and intact copy of a file. */
  isIntactLocally(name: string, size: number): Promise<boolean>;
  /** Whether a blob in a file is a suspect. */
  hasSuspect(name: string): boolean;
  largeSuspects(): AsyncIterable<{ readonly name: string; readonly size: number }>;
  /** Whether a blob in a file is withheld, and so may be needed again. */
  hasWithheld(name: string): boolean;
  /** Makes suspects of the unreadable blobs in a damaged file. */
  findSuspects(name: string, size: number): Promise<void>;
  readonly adopt: Adopt;
  /** Makes all small blobs so far part of immutable packs. */
  seal(): Promise<void>;
}
