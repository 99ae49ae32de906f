import { readFile } from "node:fs/promises";
import { join } from "node:path";
import type { Digest } from "../../../../core/base/index.ts";
import { replaceFile } from "../../../../io/files/index.ts";
import { HopFile } from "./epoch-trust.ts";

/** What a host leaves in its home for the commands that run there. It is a cache, and they verify it. */
export class LocalHostFiles {
  readonly #hops: HopFile;
  readonly #urlFile: string;

  constructor(home: string, group: Digest) {
    const directory = join(home, "cache", "host");
    this.#hops = new HopFile(directory, group);
    this.#urlFile = join(directory, `${group}.url`);
  }

  async write(hops: readonly Uint8Array[], url: string): Promise<void> {
    await this.#hops.write(hops);
    await replaceFile(this.#urlFile, url, { isDurable: false });
  }

  /** Appends the host's later hops to those that the client knows. */
  async extend(known: readonly Uint8Array[]): Promise<readonly Uint8Array[]> {
    return [...known, ...(await this.#hops.read()).slice(known.length)];
  }

  /** Returns the host's URL on this machine; empty if there is no host. */
  async urls(): Promise<readonly string[]> {
    const url = await readFile(this.#urlFile, "utf8").catch(() => "");
    return URL.canParse(url) ? [url] : [];
  }
}
