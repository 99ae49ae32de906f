// Tier: ci
import assert from "node:assert/strict";
import { before, describe, test } from "node:test";
import { gzipSync } from "node:zlib";
import { put } from "../../support/clients/ecosystem.ts";
import { debOf, npmOf, wheelOf } from "../../support/clients/package-files.ts";
import { useSoleWriter } from "../../support/hosts/sole-writer.ts";

describe("what a host adds to a repository", () => {
  const { at, net } = useSoleWriter();
  const get = (path: string, headers = {}) =>
    fetch(`${net().host("w0").http}/${path}`, { headers, redirect: "manual" });
  const browser = { accept: "text/html,*/*;q=0.8" };
  const page = async (query = ""): Promise<string> => (await get(`repo/${query}`, browser)).text();
  const namesOn = (html: string): string[] =>
    Array.from(html.matchAll(/href="\?package=[^"]*">([^<]*)/g), ([, name = ""]) => name);
  const markup = "<img src=x onerror=alert(1)>";

  before(async () => {
    const files = {
      ...Object.fromEntries(
        Array.from({ length: 60 }, (_, i) => [`${i}.deb`, debOf(`deb${i}`, "1")]),
      ),
      "new.deb": debOf("deb1", "1:0.5"),
      "1.tgz": npmOf("@acme/a", "1.0.0", { description: markup }),
      "2.tgz": npmOf("own", "1.0.0"),
      "3.tgz": npmOf("gone", "1.0.0"),
      "py-1-py3-none-any.whl": wheelOf("py", "1", "Summary: a wheel\n"),
    };
    for (const [name, bytes] of Object.entries(files)) await put(at("in", name), bytes);
    await net().must("key", "create", "archive");
    await net().must("key", "sign", "archive", "repo/dists/*/Release");
    await net().must("add", "repo", ...Object.keys(files).map((name) => at("in", name)));
    await net().must("repo", "rm", "repo", "gone");
  });

  test("a browser gets the packages by pages, with their metadata as text", async () => {
    const [first, second] = [await page(), await page("?page=2")];
    assert.deepEqual([namesOn(first).length, namesOn(second).slice(-2)], [50, ["own", "py"]]);
    assert.match(first, /63 packages/);
    assert.match(first, /deb1<\/a>.*?<td>1:0\.5<div class="small">stable<.*?>20\d\d-\d\d-\d\d</);
    assert.match(second, /a wheel/);
    assert.ok(first.includes("&lt;img src=x") && !first.includes(markup));
    const { stderr } = await net().run("key", "show", "archive");
    assert.ok(first.includes(/[0-9A-F]{40}/.exec(stderr)?.[0] ?? assert.fail(stderr)));
    assert.deepEqual(namesOn(await page("?find=B59")), ["deb59"]);
    assert.ok(!(await page(`?find=${encodeURIComponent(markup)}`)).includes(markup));
  });

  test("an index that unpacks to more than the memory for it ends no host", async () => {
    const entry = `Package: ${"a".repeat(20)}\nVersion: 1\nArchitecture: all\nFilename: pool/${"a".repeat(20)}.deb\nDescription: € ${"a".repeat(20)}\nX: ${"x".repeat(2 ** 26 - 999)}\n\n`;
    const memberOf = (text: string): Buffer => {
      const header = Buffer.from("1f8b08040000000000ff0800736d040000000000", "hex");
      const member = Buffer.concat([header, gzipSync(text).subarray(10)]);
      member.writeUInt32LE(member.length, 16);
      return member;
    };
    await put(at("bomb/.smalti-packages/apt"), "");
    await put(
      at("bomb/dists/stable/main/binary-all/Packages.gz"),
      Buffer.concat(Array(12).fill(memberOf(entry))),
    );
    await net().must("publish", at("bomb"), "bomb");
    assert.deepEqual(namesOn(await (await get("bomb/", browser)).text()), []);
    assert.match(await page(), /63 packages/);
  });

  test("a package has a page with its versions and its command", async () => {
    assert.match(
      await page("?package=deb1"),
      /apt-get install deb1.*deb1_0\.5_all\.deb.*deb1_1_all\.deb/s,
    );
    assert.equal((await get("repo/?package=gone", browser)).status, 404);
  });

  test("tools get what they got before, also in turn with browsers", async () => {
    for (let i = 0; i < 2; i++) {
      assert.equal(JSON.parse(await (await get("repo/@acme/a/")).text()).name, "@acme/a");
      assert.equal(
        (await get("repo/@acme/a/", browser)).headers.get("location"),
        "../../?package=%40acme%2Fa",
      );
    }
    const listing = await get("repo/");
    assert.match(listing.headers.get("vary") ?? "", /accept/);
    for (const html of [await listing.text(), await page("?files")])
      assert.match(html, /href="pool\/"/);
  });

  test("no name of the repository leads to another registry, and no browser does", async () => {
    const target = async (path: string, agent = "npm/11"): Promise<string | null> =>
      (
        await get(path.replace("OR", ".or/https/other.example/x/.get"), { "user-agent": agent })
      ).headers.get("location");
    for (const name of ["own", "gone", "@acme%2fnew"])
      assert.equal(await target(`repo/OR/${name}`), `/repo/${name}`);
    assert.equal(await target("repo/simple/OR/PY/", "pip/24"), "/repo/simple/PY/");
    assert.equal(await target("repo/OR/@b%2fc"), "https://other.example/x/@b%2fc");
    const many = Array.from({ length: 257 }, (_, i) => at("in", `many${i}.tgz`));
    for (const [i, file] of many.entries()) await put(file, npmOf(`@many/p${i}`, "1.0.0"));
    await net().must("add", "repo", ...many);
    assert.equal(await target("repo/OR/@many%2fnew"), "/repo/@many%2fnew");
    const chain = `repo/.or/https/other.example/${`${"x".repeat(90)}/.get/`.repeat(9)}`;
    assert.equal(await target(`${chain}own`), "/repo/own");
    assert.equal(await target("repo/OR/public", "Mozilla/5.0"), null);
    await net().must("expedite", "repo");
    for (const path of ["@-7d/repo/OR/public", "repo/pool/OR/public"])
      assert.equal(await target(path), null);
  });
});
