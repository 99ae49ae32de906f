/** The immutable files of a blob store. */
export interface ImmutableFiles {
  /** Yields the names of the packs and of these large files; by default of all, which scans the index of blobs. */
  names(large?: Iterable<string>): AsyncIterable<string>;
  /** Reads a whole file. Returns false if it is damaged. */
  isIntact(name: string): Promise<boolean>;
  /** Whether the local disk has a complete and intact copy of a file. */
  isIntactLocally(name: string, size: number): Promise<boolean>;
  /** The size of a local file, with its holes; 0 if it is missing. */
  localSize(name: string): Promise<number>;
  /** Whether the index of blobs has a large file, in any state. It is false for packs. */
  has(name: string): boolean;
  /** Whether a blob in a file is a suspect. */
  hasSuspect(name: string): boolean;
  /** Whether a large file was erased, and has left the index of blobs. */
  isErased(name: string): boolean;
  /** Adds a large file that the index of blobs lacks, as a suspect or as withheld, unless it was erased. */
  expect(name: string, size: number): void;
  /** Looks for intact copies of the large suspects, also in the bucket. Throws BucketError. */
  recheckLargeSuspects(): Promise<void>;
  /** Whether a blob in a file is withheld, and so may be needed again. */
  hasWithheld(name: string): boolean;
  /** Makes suspects of the unreadable blobs in a damaged file. */
  findSuspects(name: string, size: number): Promise<void>;
  /** False until the store knows which blobs were taken down. */
  readonly canAdopt: boolean;
  /** Stores small blobs, unless they can be read from a file that is not doubtful. */
  adopt(blobs: AsyncIterable<Uint8Array>, isDoubtful: (pack: string) => boolean): Promise<void>;
  /** Makes all small blobs so far part of immutable packs. With `firstOpen`, only those in packs before that number. */
  seal(options?: { readonly firstOpen: number }): Promise<void>;
}
