import { readdirSync, statSync } from "node:fs";
import { join, relative } from "node:path";

/** What a running host never deletes, below its data directory. A final slash means that it is never emptied either. */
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
  /** The paths that were present. Bound: a constant. */
  readonly #seen = new Set<string>();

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
      if (!isPresent(path)) return this.#seen.has(path) ? name : [];
      this.#seen.add(path);
      return [];
    });
  }
}

/** What cannot be examined cannot be opened at the next start either. */
function isPresent(path: string): boolean {
  try {
    return path.endsWith("/")
      ? readdirSync(path).some((name) => name !== "lost+found")
      : statSync(path) !== undefined;
  } catch {
    return false;
  }
}
