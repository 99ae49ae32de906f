// Scenarios for the structure of trees: directory tries, leaves, and the form of change lists.

import { limits } from "../../../../src/core/base/index.ts";
import { sha256Text } from "../../../../src/core/crypto/index.ts";
import { type Change, fingerprint, type Leaf } from "../../../../src/core/mirror/index.ts";
import { type FeatureScenario, put, soleWriter } from "./scripted-world.ts";

/** Paths in one directory, whose hashed names all start with these digits. */
export function pathsInSubtrie(digits: string, count: number): readonly string[] {
  const paths: string[] = [];
  for (let i = 0; paths.length < count; i++)
    if (sha256Text(String(i)).startsWith(digits)) paths.push(`d/${i}`);
  return paths.sort();
}

export const remove = (path: string): Change => ({ ...put(path), leaf: undefined });

const file = { kind: "file", digest: sha256Text("content"), size: 1, executable: false } as const;
const chunked = { ...file, size: limits.blobChunkBytes + 1, chunks: sha256Text("chunks") };

export const treeFeatures: Readonly<Record<string, FeatureScenario>> = {
  "large-directories": {
    genesis: soleWriter,
    play(world) {
      const publish = (changes: readonly Change[]) =>
        world.expect("published", world.publish("tree", changes));
      // A bucket holds 16 entries. The 17th of these names turns it into three levels of inner nodes.
      const deep = pathsInSubtrie("00", 18);
      const crossBoundary = (): void => {
        for (const edit of [put, remove]) for (const path of deep.slice(15)) publish([edit(path)]);
      };
      publish(deep.slice(0, 15).map(put));
      crossBoundary();
      // With siblings, the same happens below an inner node that stays.
      const siblings = [...pathsInSubtrie("7", 16), ...pathsInSubtrie("f", 17)].sort();
      publish(siblings.map(put));
      crossBoundary();
      world.endEpoch();
      publish(deep.map(remove));
      publish(siblings.map(remove));
    },
  },
  "file-entries": {
    genesis: soleWriter,
    play(world) {
      const write = (leaf: Leaf | undefined, expect: Change["expect"] = "anything", path = "d/a") =>
        world.publish("tree", [{ path, leaf, expect }]);
      const link = { kind: "link", target: "b" } as const;
      world.expect("published", write({ ...chunked, chunks: file.digest }));
      world.expect("malformed", write({ ...chunked, size: limits.blobChunkBytes }));
      world.expect("published", write(chunked, "absent"));
      world.expect("conflict", write({ ...chunked, executable: true }, "absent"));
      world.expect("conflict", write(link, fingerprint(file)));
      world.expect("conflict", write(file, "anything", "d"));
      world.expect("conflict", write(file, "anything", "d/a/b"));
      world.endEpoch();
      world.expect("published", write(link, fingerprint(chunked)));
      world.expect("published", write(link, "absent"));
      world.expect("published", write(undefined, fingerprint(link)));
    },
  },
  "malformed-lists": {
    genesis: soleWriter,
    play(world) {
      const publish = (...paths: string[]) => world.publish("tree", paths.map(put));
      const longest = ["n".repeat(limits.nameBytesMax), `${"d/".repeat(limits.pathDepthMax - 1)}d`];
      for (const path of longest) world.expect("published", publish(path));
      for (const path of ["a//b", "a/..", "a\n", `${longest[0]}n`, `e/${longest[1]}`])
        world.expect("malformed", publish(path));
      for (const paths of [[], ["a", "a"]]) world.expect("malformed", publish(...paths));
      // These paths create too many directories for the size of their list.
      const dense = Array.from({ length: 10 }, (_, i) => ({
        ...put(""),
        path: `${i}${"/d".repeat(50)}`,
      }));
      world.expect("malformed", world.publish("tree", dense));
    },
  },
};
