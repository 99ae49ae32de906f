/** What to import of a Debian archive. */
export interface AptOptions {
  /** `stable`, `bookworm-updates`, …; for a flat archive a directory: `./`, `amd64/`. */
  readonly suites: readonly string[];
  /** Empty: all components of the suite. */
  readonly components: readonly string[];
  /** Empty: all architectures of the suite. `source` stands for source packages. */
  readonly architectures: readonly string[];
  /** `NAME` or `NAME=VERSION`: only these packages, and their dependencies. Default: all. */
  readonly packages?: readonly string[];
  /** Keyring with the keys of which one must have signed the Release file. Without it, signatures are not checked. */
  readonly keyring?: string;
}
