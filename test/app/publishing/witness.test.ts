// Tier: quick
import assert from "node:assert/strict";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { scanDirectory } from "../../../src/app/client/local/index.ts";
import { Witness } from "../../../src/app/host/publishing/witness.ts";
import { parseExactly } from "../../../src/app/shared/import/git/git-references.ts";
import { type Claim, openSource } from "../../../src/app/shared/import/index.ts";
import { limits } from "../../../src/core/base/index.ts";
import { sha256 } from "../../../src/core/crypto/index.ts";
import {
  EncodedChanges,
  encodeChanges,
  type SignedUpdate,
} from "../../../src/core/mirror/index.ts";
import type { BlobStore } from "../../../src/io/ports/index.ts";
import { must, put } from "../../support/clients/ecosystem.ts";
import { Upstream } from "../../support/http/upstream.ts";
import { tier } from "../../support/scope.ts";
import { needing, needTools } from "../../support/tools.ts";

describe("a writer that witnesses imports", needing("git"), () => {
  let work: string;
  let upstream: Upstream;

  before(async () => {
    needTools("git");
    work = await mkdtemp(join(tmpdir(), "smalti-witness-"));
    const packument = { name: "thing", "dist-tags": {}, versions: {} };
    await put(join(work, "npm/thing/index.json"), JSON.stringify(packument));
    const page = { meta: { "api-version": "1.0" }, name: "thing", files: [] };
    await put(join(work, "simple/thing/index.json"), JSON.stringify(page));
    upstream = await Upstream.open(work);
  });
  after(async () => {
    await upstream?.close();
    await rm(work, { recursive: true, force: true });
  });

  /** Has a witness check an update with a file of the largest size. Returns the reported detail. */
  async function reported(
    kind: "npm" | "pypi" | "git" | "http",
    url: string,
    path: string,
    tree = "demo",
  ): Promise<string> {
    const blobs = {
      size: () => limits.blobBytesMax,
      read: () => assert.fail("the file is read into memory"),
    } as unknown as BlobStore;
    let detail = "";
    const info = (facts: { readonly detail?: string }): void => {
      detail = facts.detail ?? "";
      witness.stop();
    };
    const log = { debug: info, info, warn: info, error: info };
    const config = { import: [{ tree: "demo", kind, url, also: [] }] };
    const witness = new Witness({ config, store: { blobs }, dataDirectory: join(work, kind), log });
    const digest = sha256(Buffer.from(path));
    const leaf = { kind: "file", digest, size: limits.blobBytesMax, executable: false } as const;
    const changes = [{ path, leaf, expect: "anything" } as const];
    const list = new EncodedChanges(encodeChanges({ tree, baseHeight: 0, changes }));
    const record = { tree, source: { kind, url, observers: 3 } };
    const update = { id: digest, record } as unknown as SignedUpdate;
    assert.equal(await witness.verify(update, list, () => false), false);
    return detail;
  }

  test("reads no file that is longer than the source can have it", async () => {
    const repository = join(work, "empty.git");
    await must("git", ["init", "-q", "--bare", repository]);
    for (const [kind, url, path] of [
      ["npm", `${upstream.url}/npm`, "thing/index.json"],
      ["pypi", `${upstream.url}/simple`, "simple/thing/index.json"],
      ["pypi", `${upstream.url}/simple`, "simple/thing/index.html"],
      ["git", repository, "packed-refs"],
    ] as const)
      assert.match(await reported(kind, url, path), /longer than the source can have it/, path);
  });

  test("tells nobody the error with which a check has failed", async () => {
    for (const [kind, url] of [
      ["git", join(work, "secret")],
      ["http", "secret"],
    ] as const)
      assert.equal(
        await reported(kind, url, "HEAD"),
        "this writer could not check the source; its log has the cause",
      );
  });

  test("refuses a part of a registry import, which would escape the rules of a repository", async () => {
    assert.match(
      await reported("npm", `${upstream.url}/npm`, "a", "demo~s0000001"),
      /cannot be staged/,
    );
  });

  test("outlasts a document that exhausts the memory of its parser", tier("long"), async () => {
    await put(join(work, "npm/huge/index.json"), `[${"{},".repeat(20e6)}0]`);
    assert.match(
      await reported("npm", `${upstream.url}/npm`, "huge/index.json"),
      /too much memory/,
    );
  });

  test("git: a list of references has each name once, and nothing else", () => {
    for (const [path, text, size] of [
      ["info/refs", "1\tmain\n2\tv1\n3\tv1^{}\n", 3],
      ["info/refs", "9\tmain\n1\tmain\n", undefined],
      ["info/refs", "text\n1\tmain\n", undefined],
      ["packed-refs", "# pack-refs with: peeled fully-peeled sorted \n2 v1\n^3\n", 2],
      ["packed-refs", "9 main\n1 main\n", undefined],
      ["packed-refs", "# text\n1 main\n", undefined],
    ] as const)
      assert.equal(parseExactly(path, text)?.size, size, text);
  });

  /** Makes a repository with one commit. Returns its address, and claims about its pack and index. */
  async function packed(name: string): Promise<{ url: string; claims: readonly Claim[] }> {
    const url = join(work, name);
    const as = ["-c", "user.name=t", "-c", "user.email=t@example.invalid"];
    await must("git", ["init", "-q", url]);
    await put(join(url, "file"), name);
    await must("git", ["add", "."], { cwd: url });
    await must("git", [...as, "commit", "-q", "-m", name], { cwd: url });
    await must("git", ["repack", "-a", "-d", "-q"], { cwd: url });
    const packs = join(url, ".git/objects/pack");
    const claims = [...(await scanDirectory(packs))].map(([file, { leaf }]): Claim => {
      const path = `objects/pack/${file}`;
      files.set(path, join(packs, file));
      return { path, leaf };
    });
    return { url, claims: claims.filter(({ path }) => /\.(pack|idx)$/.test(path)) };
  }
  const files = new Map<string, string>();

  test("git: accepts packs of the repository's objects, and indexes that git recreates", async () => {
    const [own, other] = await Promise.all([packed("own"), packed("other")]);
    const digest = sha256(Buffer.from("other"));
    const altered = own.claims.map(({ path, leaf }) =>
      leaf.kind === "file" && path.endsWith(".idx")
        ? { path, leaf: { ...leaf, digest } }
        : { path, leaf },
    );
    const source = await openSource({ kind: "git", url: own.url });
    const file = async (path: string): Promise<string> => files.get(path) ?? assert.fail(path);
    const seen = { work: join(work, "git"), file, bytes: () => assert.fail("read into memory") };
    const doubts = await source.witness([...own.claims, ...other.claims, ...altered], seen);
    const found = (claims: readonly Claim[], end: string): string | undefined =>
      claims.find(({ path }) => path.endsWith(end))?.path;
    const wrong = [found(other.claims, ".pack"), found(own.claims, ".idx")];
    assert.deepEqual(
      doubts.map(({ path }) => path),
      wrong,
    );
  });
});
