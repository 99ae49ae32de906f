import { mkdir, readFile } from "node:fs/promises";
import { join } from "node:path";
import { utf8 } from "../../../core/base/index.ts";
import { sha256 } from "../../../core/crypto/index.ts";
import { replaceFile } from "../../../io/files/index.ts";
import { ConfigError, parseGenesis } from "../../shared/genesis/index.ts";
import type { LinkedMirror } from "./find-mirror.ts";
import type { Link, Mount } from "./parse-link.ts";

/** Remembers the network of each mirror, like ssh's `known_hosts`. Each record is an ordinary genesis file. */
export class KnownMirrors {
  readonly #directory: string;

  constructor(stateDirectory: string) {
    this.#directory = join(stateDirectory, "mirrors");
  }

  fileOf(mirror: string): string {
    const host = new URL(mirror).host.replace(/[^\w.-]/g, "_").slice(0, 100);
    return join(this.#directory, `${host}-${sha256(utf8(mirror)).slice(0, 32)}.json`);
  }

  /** Returns the known mirrors among the prefixes of a link. Throws GENESIS_MALFORMED for a damaged record. */
  async find({ mounts }: Link): Promise<readonly LinkedMirror[]> {
    return (await Promise.all(mounts.map((mount) => this.#read(mount)))).flat();
  }

  async #read(mount: Mount): Promise<readonly LinkedMirror[]> {
    const file = this.fileOf(mount.mirror);
    // An unreadable record makes the mirror unknown, and an unknown mirror is not trusted.
    const text = await readFile(file, "utf8").catch(() => undefined);
    try {
      return text === undefined ? [] : [{ ...mount, text, network: parseGenesis(text, file) }];
    } catch {
      throw new ConfigError(
        "GENESIS_MALFORMED",
        `${file}, the remembered genesis of ${mount.mirror}, is damaged; remove it, and use a link with an identity`,
      );
    }
  }

  /** Throws system errors. */
  async add({ mirror, text }: LinkedMirror): Promise<void> {
    await mkdir(this.#directory, { recursive: true, mode: 0o700 });
    await replaceFile(this.fileOf(mirror), text);
  }
}
