import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { readdir, readFile } from "node:fs/promises";
import { join, relative } from "node:path";
import type { MirrorClient } from "../../src/app/client/verify/index.ts";
import { limits } from "../../src/core/base/index.ts";
import type { Leaf } from "../../src/core/mirror/index.ts";
import { isSignatureOf, signatureSuffix } from "./minisign.ts";
import type { Model, TreeFile } from "./model.ts";
import { mayBeErased, noticeFor } from "./notices.ts";
import { digestOf } from "./pool.ts";
import { sameText, type World } from "./world.ts";

/** Compares what clients read with the files of the model. */

type Leaves = ReadonlyMap<string, Leaf>;

async function wholeOf(
  client: MirrorClient,
  blob: Parameters<MirrorClient["large"]>[0],
): Promise<Buffer> {
  let bytes = Buffer.alloc(0);
  await client.large(blob, {
    offset: async () => bytes.length,
    hash: async () => createHash("sha256").update(bytes),
    write: async (piece) => {
      bytes = Buffer.concat([bytes, piece]);
    },
    reset: async () => {
      bytes = Buffer.alloc(0);
    },
  });
  return bytes;
}

async function assertReadable(client: MirrorClient, leaf: Leaf, file: TreeFile): Promise<void> {
  const name = `${file.tree}/${file.path}`;
  assert.ok(leaf.kind === "file");
  const bytes = await (leaf.size > limits.blobChunkBytes
    ? wholeOf(client, leaf)
    : client.small(leaf.digest, `/${name}`));
  assert.equal(bytes.length, leaf.size, `the size of ${name}`);
  sameText(Buffer.from(bytes).toString(), file.text, name);
  if (leaf.size <= limits.packedBlobBytesMax) return;
  for await (const item of client.mediumBlobs(new Map([[leaf.digest, leaf.size]])))
    sameText(item.bytes.toString(), file.text, `${name} in a bulk response`);
}

const hasText = (leaf: Leaf | undefined, text: string): boolean =>
  leaf?.kind === "file" && leaf.digest === digestOf(text);

/** What a tree must have: the acknowledged files, and those of the offers that have appeared. */
function expectedFiles(model: Model, tree: string, leaves: Leaves): ReadonlyMap<string, string> {
  const files = new Map(model.files.get(tree));
  for (const offer of model.offers.filter((one) => one.tree === tree))
    for (const [path, text] of offer.files)
      if (offer.mayAppear && hasText(leaves.get(path), text)) files.set(path, text);
  return files;
}

async function assertSignatures(
  { model, net }: World,
  client: MirrorClient,
  { tree, leaves }: { readonly tree: string; readonly leaves: Leaves },
): Promise<void> {
  for (const [path, text] of model.files.get(tree) ?? []) {
    const signed = model.signed.get(`${tree}/${path}`);
    if (signed?.text !== text) continue;
    const [name, leaf] = [`${tree}/${path}${signatureSuffix}`, leaves.get(path + signatureSuffix)];
    assert.ok(leaf?.kind === "file", `${name} exists`);
    const signature = Buffer.from(await client.small(leaf.digest, `/${name}`)).toString();
    assert.ok(isSignatureOf(signed, signature, net.trust.verifier), `${name} signs its file`);
  }
}

/** Reads all trees. Each file must be readable, or have a notice. */
export async function compareFiles(world: World, client: MirrorClient): Promise<void> {
  const { model } = world;
  if (model.files.size === 0) return;
  const head = await client.newestHead();
  const noticed = new Map<string, string>();
  for (const tree of new Set([...model.files.keys(), ...model.offers.map((one) => one.tree)])) {
    const leaves = await client.leaves(head, tree);
    const files = expectedFiles(model, tree, leaves);
    const paths = [...leaves.keys()].filter((path) => !path.endsWith(signatureSuffix));
    assert.deepEqual(paths.sort(), [...files.keys()].sort(), `files of ${tree}`);
    for (const [path, text] of files) {
      const [file, leaf] = [{ tree, path, text }, leaves.get(path)];
      assert.ok(leaf !== undefined);
      if (!mayBeErased(model, file)) await assertReadable(client, leaf, file);
      else {
        assert.ok(hasText(leaf, text), `${tree}/${path} keeps its hash`);
        noticed.set(`${tree}/${path}`, text);
      }
    }
    await assertSignatures(world, client, { tree, leaves });
  }
  // Another client may have seen an earlier state.
  if (client === world.remembering) model.noticed = noticed;
}

/** Compares a local copy of a tree with the model. It lacks the files that are taken down. */
export async function compareCopy({ model }: World, tree: string, copy: string): Promise<void> {
  const offered = model.offers.flatMap((one) => (one.tree === tree ? [...one.files.keys()] : []));
  const isCertain = (path: string): boolean =>
    !path.startsWith(".") && !path.endsWith(signatureSuffix) && !offered.includes(path);
  const entries = await readdir(copy, { recursive: true, withFileTypes: true });
  const found = entries
    .filter((entry) => !entry.isDirectory())
    .map(({ parentPath, name }) => relative(copy, join(parentPath, name)));
  const files = [...(model.files.get(tree) ?? [])].filter(
    ([path, text]) => isCertain(path) && noticeFor(model, tree, text) === undefined,
  );
  const paths = files.map(([path]) => path);
  assert.deepEqual(found.filter(isCertain).sort(), paths.sort(), `the copy of ${tree}`);
  for (const [path, text] of files)
    sameText(await readFile(join(copy, path), "utf8"), text, `${tree}/${path}`);
}
