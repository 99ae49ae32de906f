// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import type { ArchiveResponse } from "../../../src/app/shared/import/archive-transport.ts";
import { Redirects } from "../../../src/app/shared/import/http/redirects.ts";

const root = "http://a.example/pub/";

/**
 * A file below the root, the text that it leads to, whether the server has such a text for every path, and whether it is
 * the file. `latest/` is an alias of `v2/`.
 */
const cases = [
  ["a.html", "https://a.example/pub/a.html", true, true],
  ["a.html", "a", true, true],
  ["d/index.html", "d/", true, true],
  ["latest/d/a.html", "v2/d/a.html", true, true],
  ["index.html", "http://mirror.example/project/index.html", false, true],
  ["latest.txt", "v2.txt", false, true],
  ["notes-1.2.html", "notes-1.2", true, true],
  ["index.yaml", "./", false, false],
  ["a.html", "/login", false, false],
  ["a.iso", "a.iso.html", false, false],
  ["a.iso", "a.iso?login=1", false, false],
  ["a.iso", "http://status.example/pub/a.iso", false, false],
  ["a.iso", "/down.txt", true, false],
  ["a.iso", "/down.json", true, false],
  ["a.html", "/down/a.html", true, false],
] as const;

for (const [path, target, hasEveryPath, isFile] of cases)
  test(`an import ${isFile ? "accepts" : "refuses"} the text ${target} for ${path}`, async () => {
    const type =
      { txt: "text/plain", json: "application/json" }[target.split(".").at(-1) ?? ""] ??
      "text/html";
    const response = {
      requestedUrl: root + path,
      url: new URL(target, root).href,
      headers: { "content-type": `${type}; charset=utf-8` },
    } as unknown as ArchiveResponse;
    const redirects = new Redirects(async (url) =>
      hasEveryPath && !url.includes("/latest/") ? type : undefined,
    );
    await redirects.checkListing(`${root}latest/`, `${root}v2/`, { isRoot: false, isEmpty: false });
    const fault = redirects.faultOf(response);
    const checked = fault ? Promise.reject(fault) : redirects.confirmFile(response);
    await (isFile
      ? assert.doesNotReject(checked)
      : assert.rejects(checked, /redirects to another page/));
  });

test("an import refuses a listing with links if every path below it leads to such a page", async () => {
  const redirects = new Redirects(async () => "text/html");
  const checked = redirects.checkListing(`${root}d/`, "http://a.example/down/", {
    isRoot: false,
    isEmpty: false,
  });
  await assert.rejects(checked, /redirects to another page/);
});
