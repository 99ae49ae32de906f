import assert from "node:assert/strict";
import { type Digest, Height } from "../../../src/core/base/index.ts";
import { inclusionProof, sha256 } from "../../../src/core/crypto/index.ts";
import {
  applyChanges,
  DirectoryStore,
  encodeLeaf,
  encodeStateBody,
  stateDigest,
} from "../../../src/core/mirror/index.ts";
import { nodesAlongPath, writePathProof } from "../../../src/core/proof/index.ts";
import { type Committee, Log } from "../../../testing/clients/index.ts";

export { type Committee, Log };

export function stateOf(paths: Iterable<string>): {
  trees: Digest;
  nodes: Map<Digest, Uint8Array>;
} {
  const nodes = new Map<Digest, Uint8Array>();
  const store = new DirectoryStore(
    (root) => nodes.get(root),
    (root, node) => nodes.set(root, node),
  );
  const changes = [...paths].map((path) => {
    const digest = sha256(Buffer.from(path));
    const leaf = { kind: "file", digest, size: path.length, executable: false } as const;
    return { path, leaf, expect: "anything" } as const;
  });
  const made = applyChanges(store, undefined, changes);
  assert.ok(made.kind === "applied" && made.root !== undefined);
  const entry = { kind: "directory", root: made.root, count: made.count } as const;
  const trees = store.edit(undefined, new Map([["demo", entry]]))?.root ?? assert.fail();
  return { trees, nodes };
}

/**
 * Returns a proof of `path` in a tree `demo` with `paths`, each of which contains its own name. The log has `leaves`
 * leaves before and after its state.
 */
export function provenIn(
  committee: Committee,
  paths: Iterable<string>,
  path: string,
  leaves = 5,
): string {
  const { trees, nodes } = stateOf(paths);
  const log = new Log(committee);
  for (let i = 0; i < leaves; i++) log.add(Buffer.from(`before ${i}`));
  const body = {
    height: Height(7),
    trees,
    policy: sha256(Buffer.from("policy")),
    configuration: undefined,
  };
  const leaf = encodeLeaf({
    kind: "state",
    height: body.height,
    state: stateDigest(body),
    tsMs: 9,
  });
  const leafIndex = log.add(leaf);
  for (let i = 0; i < leaves; i++) log.add(Buffer.from(`after ${i}`));
  return writePathProof({
    path,
    leaf,
    leafIndex,
    hashes: inclusionProof(leafIndex, log.frontier.size, log.read),
    body: encodeStateBody(body),
    nodes: nodesAlongPath((root) => nodes.get(root), trees, path.split("/")),
    note: log.note(),
  });
}
