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
}

/** Notices parts of a home that vanish under a running host. Its open files would hide that until the next start. */
export class StoreParts {
  readonly #home: Directories;
  /** The paths that were present. Bound: a constant. */
  readonly #seen = new Set<string>();

  constructor(home: Directories) {
    this.#home = home;
    this.findMissing();
  }

  /** Returns names that reveal no absolute path. */
  findMissing(): readonly string[] {
    const { directory, dataDirectory, keysDirectory } = this.#home;
    const key = join(keysDirectory, "node.json");
    const parts = [
      ...dataParts.map((part) => ({ name: `data/${part}`, path: join(dataDirectory, part) })),
      { name: relative(directory, key), path: key },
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
