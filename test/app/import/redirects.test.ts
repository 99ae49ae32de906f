// Tier: quick
import assert from "node:assert/strict";
import { Readable } from "node:stream";
import { test } from "node:test";
import type { ArchiveResponse } from "../../../src/app/shared/import/archive-transport.ts";
import { Redirects } from "../../../src/app/shared/import/http/redirects.ts";

const root = "http://a.example/pub/";

/** A file below the root, the web page that it leads to, and whether that is the file. `latest/` is an alias of `v2/`. */
const cases = [
  ["a.html", "https://a.example/pub/a.html", true],
  ["a.html", "a", true],
  ["d/index.html", "d/", true],
  ["latest/d/a.html", "v2/d/a.html", true],
  ["README.html", "http://mirror.example/project/README.html", true],
  ["d/index.html", "http://mirror.example/project/d/index.html", true],
  ["a.iso", "a.iso.html", false],
  ["a.iso", "/down/pub/a.iso", false],
  ["a.iso", "http://status.example/pub/a.iso", false],
  ["a.html", "/down/a.html", false],
  ["index.html", "http://status.example/index.html", false],
  ["d/index.html", "http://status.example/index.html", false],
] as const;

for (const [path, target, isFile] of cases)
  test(`an import ${isFile ? "accepts" : "refuses"} the page ${target} for ${path}`, () => {
    const redirects = new Redirects();
    redirects.checkListing(root, root, { isRoot: true, isEmpty: false });
    redirects.checkListing(`${root}latest/`, `${root}v2/`, { isRoot: false, isEmpty: false });
    const response = {
      requestedUrl: root + path,
      url: new URL(target, root).href,
      headers: { "content-type": "text/html" },
      body: Readable.from([]),
    } as unknown as ArchiveResponse;
    if (isFile) assert.doesNotThrow(() => redirects.checkFile(response));
    else assert.throws(() => redirects.checkFile(response), /redirects to another page/);
  });
