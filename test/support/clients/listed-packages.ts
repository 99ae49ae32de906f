import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { posix } from "node:path";
import { gunzipSync } from "node:zlib";
import type { RepositoryFiles } from "../../../src/app/client/repository/index.ts";
import { sha256 } from "../../../src/core/crypto/index.ts";

async function aptEntries(
  files: RepositoryFiles,
  path: string,
  release: string,
): Promise<string[][]> {
  const entries: string[][] = [];
  for (const [, digest, directory] of release.matchAll(/^ (\w+) \d+ (.*)\/Packages\.gz$/gm)) {
    const bytes = await files.read(`${posix.dirname(path)}/${directory}/by-hash/SHA256/${digest}`);
    assert.ok(bytes && sha256(bytes) === digest, `${path} has its index`);
    for (const [, ...entry] of gunzipSync(bytes)
      .toString()
      .matchAll(/^Filename: (.*)\nSize: \d+\nSHA256: (.*)/gm))
      entries.push(entry);
  }
  return entries;
}

async function jsonEntries(
  files: RepositoryFiles,
  path: string,
  text: string,
): Promise<string[][]> {
  const index = JSON.parse(text);
  const resolve = (url: string): string => posix.join(path, "..", url);
  const entries: string[][] = [];
  for (const { url, hashes } of index.files ?? []) entries.push([resolve(url), hashes.sha256]);
  for (const version of Object.keys(index.files ? {} : index.versions)) {
    const { tarball, integrity } = index.versions[version].dist;
    const bytes = (await files.read(resolve(tarball))) ?? Buffer.alloc(0);
    assert.equal(
      `sha512-${createHash("sha512").update(bytes).digest("base64")}`,
      integrity,
      tarball,
    );
    entries.push([resolve(tarball), sha256(bytes)]);
  }
  return entries;
}

/** Returns the names of the files that apt, npm and pip are offered. Asserts that each is there, with that hash. */
export async function listedPackages(files: RepositoryFiles): Promise<string[]> {
  const leaves = await files.leaves("");
  const names: string[] = [];
  for (const index of [...leaves.keys()].filter((path) =>
    /^(?!\.removed).*\/(Release|index\.json)$/.test(path),
  )) {
    const read = index.endsWith("Release") ? aptEntries : jsonEntries;
    for (const [path = "", digest] of await read(files, index, String(await files.read(index)))) {
      const leaf = leaves.get(path);
      assert.equal(leaf?.kind === "file" && leaf.digest, digest, `${index} lists ${path}`);
      names.push(posix.basename(path));
    }
  }
  return names.sort();
}
