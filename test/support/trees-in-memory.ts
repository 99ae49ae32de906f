// Trees in one store of nodes, and a client that counts what it fetches from there.

import { rootOfLeaves } from "../../src/app/client/local/local-root.ts";
import { NoHonestServerError } from "../../src/app/client/verify/index.ts";
import type { Digest } from "../../src/core/base/index.ts";
import { sha256 } from "../../src/core/crypto/index.ts";
import { DirectoryStore, type Leaf, loadNode } from "../../src/core/mirror/index.ts";

/** Paths and contents. A content that starts with `>` is the target of a link. */
export type Files = Iterable<readonly [string, string]>;

/** Returns an empty store. `rootOf` adds a tree to it. */
export function treesInMemory() {
  const nodes = new Map<Digest, Uint8Array>();
  const blobs = new Map<Digest, Uint8Array>();
  const client = {
    requests: 0,
    fetched: new Set<Digest>(),
    /** The most nodes in one request. */
    widest: 0,
    async fetchNodes(digests: Iterable<Digest>) {
      const asked = new Set(digests);
      client.requests++;
      client.widest = Math.max(client.widest, asked.size);
      for (const digest of asked) {
        if (!nodes.has(digest)) throw new NoHonestServerError("a node", [], []);
        client.fetched.add(digest);
      }
      return (digest: Digest) =>
        loadNode(digest, (one) => (asked.has(one) ? nodes.get(one) : undefined));
    },
    async *smallBlobs(digests: Iterable<Digest>) {
      for (const digest of digests) yield { digest, bytes: blobs.get(digest) };
    },
  };
  const leafOf = (text: string): Leaf => {
    if (text.startsWith(">")) return { kind: "link", target: text.slice(1) };
    const bytes = Buffer.from(text);
    const digest = sha256(bytes);
    blobs.set(digest, bytes);
    return { kind: "file", digest, size: bytes.length, executable: false };
  };
  return {
    client,
    nodes,
    store: new DirectoryStore(
      (digest) => nodes.get(digest),
      () => undefined,
    ),
    rootOf: (files: Files) =>
      rootOfLeaves(
        new Map([...files].map(([path, text]) => [path, { leaf: leafOf(text) }])),
        nodes,
      ),
    resetCounts: (): void => {
      [client.requests, client.widest, client.fetched] = [0, 0, new Set()];
    },
  };
}
