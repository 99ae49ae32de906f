import { readdirSync, statSync } from "node:fs";
import { join, relative } from "node:path";

/** What a running host never deletes, below its data directory. A final slash means that it has open files. */
const dataParts = [
  "log/",
  "state/",
  "registers",
  "epochs",
  "certificates",
  "blobs/packs/",
  "blobs/partial",
  "blobs/journal",
];

interface Directories {
  readonly directory: string;
  readonly dataDirectory: string;
  readonly keysDirectory: string;
  readonly configFile: string;
  readonly genesisFile: string;
}

/** Notices parts of a home that vanish under a running host. Its open files would hide that until the next start. */
export class StoreParts {
  readonly #home: Directories;
  readonly #dataParts: readonly string[];
  /** The identity that each path had at first. Bound: a constant. */
  readonly #seen = new Map<string, bigint>();

  /** `ofEpoch`: more parts of the data directory. */
  constructor(home: Directories, ofEpoch: readonly string[]) {
    this.#dataParts = [...dataParts, ...ofEpoch];
    this.#home = home;
    this.findMissing();
  }

  /** Returns names that reveal no absolute path. */
  findMissing(): readonly string[] {
    const { directory, dataDirectory, keysDirectory, configFile, genesisFile } = this.#home;
    const files = [join(keysDirectory, "node.json"), configFile, genesisFile];
    const parts = [
      ...this.#dataParts.map((part) => ({ name: `data/${part}`, path: join(dataDirectory, part) })),
      ...files.map((path) => ({ name: relative(directory, path), path })),
    ];
    return parts.flatMap(({ name, path }) => {
      const identity = identityOf(path);
      if (identity !== undefined && !this.#seen.has(path)) this.#seen.set(path, identity);
      return identity === this.#seen.get(path) ? [] : name;
    });
  }
}

/** A directory with open files must stay the same one, since writes would not reach a copy. Other parts need only exist. */
function identityOf(path: string): bigint | undefined {
  try {
    const { dev, ino } = statSync(path, { bigint: true });
    if (!path.endsWith("/")) return 0n;
    return readdirSync(path).some((name) => name !== "lost+found") ? (dev << 64n) + ino : undefined;
  } catch {
    // It could not be opened at the next start either.
    return undefined;
  }
}
