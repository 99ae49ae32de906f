// Tier: quick
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { Listings, pageEntriesMax } from "../../../src/app/host/gateway/files/listings.ts";
import { directoryPage } from "../../../src/app/host/gateway/pages/listing.ts";
import type { Digest } from "../../../src/core/base/index.ts";
import { sha256 } from "../../../src/core/crypto/index.ts";
import { DirectoryStore, type Entry, MissingNodeError } from "../../../src/core/mirror/index.ts";
import { tier } from "../../support/scope.ts";

describe("listings", () => {
  const nodes = new Map<Digest, Uint8Array>();
  let reads = 0;
  const store = new DirectoryStore(
    (root) => {
      reads++;
      return nodes.get(root);
    },
    (root, node) => nodes.set(root, node),
  );
  const entry: Entry = {
    kind: "file",
    digest: sha256(Buffer.from("x")),
    size: 1,
    executable: false,
  };
  const directoryOf = (count: number): Digest => {
    const names = Array.from({ length: count }, (_, i) => `file ${String(i).padStart(6, "0")}`);
    const made = store.edit(undefined, new Map(names.map((name) => [name, entry])));
    assert.ok(made !== undefined);
    return made.root;
  };

  test(
    "a long listing comes in pages, in name order, and its nodes are read once",
    tier("ci"),
    async () => {
      const [root, listings] = [directoryOf(2 * pageEntriesMax + 5), new Listings()];
      reads = 0;
      const seen: string[] = [];
      let after: string | undefined = "";
      let pages = 0;
      while (after !== undefined) {
        const page = await listings.page(store, root, { after });
        assert.ok(page.entries.length <= pageEntriesMax);
        assert.equal(page.total, 2 * pageEntriesMax + 5);
        seen.push(...page.entries.map(({ name }) => name));
        after = page.more;
        pages++;
      }
      assert.equal(pages, 3);
      assert.deepEqual(
        seen,
        store.list(root).map(({ name }) => name),
      );
      reads = 0;
      await Promise.all(Array.from({ length: 20 }, () => listings.page(store, root)));
      assert.equal(reads, 20, "only the top node is read again");
      assert.deepEqual((await listings.page(store, root, { after: "~" })).entries, []);
    },
  );

  test("long links make pages and windows shorter, and none is lost", tier("ci"), async () => {
    const link: Entry = { kind: "link", target: "x".repeat(4000) };
    const names = Array.from({ length: 7000 }, (_, i) => `${i}`).sort();
    const root = store.edit(undefined, new Map(names.map((name) => [name, link])))?.root;
    const listings = new Listings();
    for (const find of ["", "1", "699"]) {
      const seen: string[] = [];
      for (let after: string | undefined = ""; after !== undefined;) {
        const { entries, more } = await listings.page(store, root, { after, find });
        assert.ok(entries.length < 512);
        seen.push(...entries.map(({ name }) => name));
        after = more;
      }
      assert.deepEqual(
        seen,
        names.filter((name) => name.includes(find)),
      );
    }
    reads = 0;
    await listings.page(store, root);
    assert.ok(reads > 1, "the whole directory is cached");
  });

  test("building a listing does not block the event loop", tier("ci"), async () => {
    const root = directoryOf(20_000);
    let turns = 0;
    const tick = setInterval(() => turns++, 1);
    await new Listings().page(store, root);
    clearInterval(tick);
    assert.ok(turns > 0);
  });

  test("a missing node is an error that is not cached", async () => {
    const [root, listings] = [directoryOf(3), new Listings()];
    const node = nodes.get(root);
    nodes.delete(root);
    await assert.rejects(listings.page(store, root), MissingNodeError);
    nodes.set(root, node ?? new Uint8Array(0));
    assert.equal((await listings.page(store, root)).total, 3);
    assert.equal((await listings.page(store, undefined)).total, 0);
  });

  test("a search finds names in the whole directory, in any case, page by page", async () => {
    const [root, listings] = [directoryOf(2 * pageEntriesMax), new Listings()];
    const { entries, more, total } = await listings.page(store, root, { find: "FILE 00001" });
    assert.equal(entries.length, 10);
    assert.deepEqual([more, total], [undefined, 2 * pageEntriesMax]);
    const first = await listings.page(store, root, { find: "0" });
    assert.equal(first.entries.length, pageEntriesMax);
    const after = first.more ?? "";
    const second = await listings.page(store, root, { find: "0", after });
    assert.ok(second.entries.every(({ name }) => name > after));
    assert.deepEqual((await listings.page(store, root, { find: "none" })).entries, []);
  });

  const name = `<b>&"'`;
  const about = { names: ["t", name], height: 3, tsMs: 0, moniker: "<i>", find: "" };

  test("a page states its share of the names, links to the next page, and escapes names", () => {
    const page = directoryPage({ ...about, entries: [{ name, entry }], total: 7, more: name });
    assert.match(page, /1 of 7 entries at height 3, published 1970-01-01 00:00/);
    assert.ok(page.includes(`href="?after=${encodeURIComponent(name)}"`));
    assert.ok(
      page.includes(`href="../../@2/t/${encodeURIComponent(name)}/"`),
      "the previous height",
    );
    assert.ok(!page.includes("<b>&") && !page.includes("<i>"));
  });

  test("links out of a listing are not for robots, and its command names the directory", () => {
    const page = directoryPage({
      ...about,
      names: ["t", "a b"],
      entries: [],
      total: 20,
      more: undefined,
    });
    const out = [...page.matchAll(/<a href="(?:\.\.\/)+[^"]+"[^>]*>/g)].map(([link]) => link);
    assert.ok(out.length >= 3);
    for (const link of out) assert.match(link, /rel="nofollow"/);
    assert.match(page, /smalti get &#39;t\/a b&#39;/);
    assert.match(page, /name="find"/);
  });
});
