import assert from "node:assert/strict";
import type { TreeHost } from "../../../src/app/host/gateway/index.ts";
import { type Digest, Height } from "../../../src/core/base/index.ts";
import { sha256 } from "../../../src/core/crypto/index.ts";
import {
  applyChanges,
  type Change,
  DirectoryStore,
  descend,
  type Leaf,
  lookup,
} from "../../../src/core/mirror/index.ts";

/** A host that serves one tree `t` of files and links at each of its heights. */
export class MemoryHost {
  readonly servedHeight = 20;
  readonly #nodes = new Map<Digest, Uint8Array>();
  readonly #contents = new Map<Digest, Buffer>();
  nodesRead = 0;
  blobsRead = 0;
  readonly directories = new DirectoryStore(
    (root) => {
      this.nodesRead++;
      return this.#nodes.get(root);
    },
    (root, node) => this.#nodes.set(root, node),
  );
  #trees: Digest | undefined;

  constructor(files: Readonly<Record<string, string>>, links: Readonly<Record<string, string>>) {
    const changes: Change[] = [];
    const add = (path: string, leaf: Leaf): void =>
      void changes.push({ path: `t/${path}`, leaf, expect: "anything" });
    for (const [path, text] of Object.entries(files)) {
      const bytes = Buffer.from(text);
      const digest = sha256(bytes);
      this.#contents.set(digest, bytes);
      add(path, { kind: "file", digest, size: bytes.length, executable: false });
    }
    for (const [path, target] of Object.entries(links)) add(path, { kind: "link", target });
    const applied = applyChanges(this.directories, undefined, changes);
    assert.ok(applied.kind === "applied");
    this.#trees = applied.root;
  }

  /** Like {@link host}, but it offers its nodes as a host that stores them does. */
  get storingHost(): TreeHost {
    return { ...this.host, storedNodes: (root) => this.#nodes.get(root) };
  }

  get host(): TreeHost {
    const { directories } = this;
    return {
      servedHeight: this.servedHeight,
      archive: {
        directories,
        height: (height) => ({ height: Height(height), trees: this.#trees, tsMs: 1000 * height }),
        entry: (record, tree, names) => lookup(directories, record.trees, [tree, ...names]),
        descend: (record, path) => descend(directories, record.trees, path),
        changedMs: () => 1000,
      },
      blobs: {
        has: (digest) => this.#contents.has(digest),
        stream: (digest, start, end) => this.#stream(digest, { start, end }),
        lend: (digest, range) => this.#stream(digest, range),
      },
      status: () => ({ moniker: "memory" }),
      refetchBlob: () => undefined,
      heightAt: () => 5,
    };
  }

  async *#stream(
    digest: Digest,
    { start, end }: { readonly start: number; readonly end: number },
  ): AsyncGenerator<Uint8Array> {
    this.blobsRead++;
    yield this.#contents.get(digest)?.subarray(start, end) ?? Buffer.alloc(0);
  }
}
