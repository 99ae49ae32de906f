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
  ["a.iso", "a.iso.html", false, false],
  ["a.iso", "a.iso?login=1", false, false],
  ["a.iso", "http://status.example/pub/a.iso", false, false],
  ["a.iso", "/down.txt", true, false],
  ["a.iso", "/down.json", true, false],
  ["a.html", "/down/a.html", true, false],
] as const;

for (const [path, target, hasEveryPath, isFile] of cases)
  test(`an import ${isFile ? "accepts" : "refuses"} the text ${target} for ${path}`, async () => {
    const redirects = new Redirects();
    redirects.checkListing(`${root}latest/`, `${root}v2/`, { isRoot: false, isEmpty: false });
    const type =
      { txt: "text/plain", json: "application/json" }[target.split(".").at(-1) ?? ""] ??
      "text/html";
    const response = {
      requestedUrl: root + path,
      url: new URL(target, root).href,
      headers: { "content-type": `${type}; charset=utf-8` },
    } as unknown as ArchiveResponse;
    const checked = redirects.checkFile(response, async () => (hasEveryPath ? type : undefined));
    await (isFile
      ? assert.doesNotReject(checked)
      : assert.rejects(checked, /redirects to another page/));
  });
