// Tier: ci
// A server draws a fault for each response, and its files change meanwhile. Whatever it does, an import either fails,
// or has every file as it once was. When the faults end, the next import has the newest files.
import assert from "node:assert/strict";
import { hash } from "node:crypto";
import { once } from "node:events";
import { globSync, readFileSync, writeFileSync } from "node:fs";
import { mkdtemp, rm } from "node:fs/promises";
import { type AddressInfo, createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { gzipSync } from "node:zlib";
import * as fc from "fast-check";
import {
  type ImportProgress,
  openSource,
  SourceError,
} from "../../../src/app/shared/import/index.ts";
import { readTexts } from "../../support/hosts/sole-writer.ts";
import { draws } from "../../support/scope.ts";
import { seedOf } from "../../support/seed.ts";

const listings: Record<string, string> = {
  "/": '<html><a href="a">a</a> <a href="d/">d</a></html>',
  "/d/": '<html><a href="b">b</a> <a href="c">c</a></html>',
};
const maintenancePage =
  "HTTP/1.1 200 OK\r\nContent-Type: text/html\r\nConnection: close\r\n\r\n<html>Back soon</html>";
const files = ["/a", "/d/b", "/d/c"];

const faultOf = fc.record({
  status: fc.constantFrom(200, 200, 200, 200, 200, 503, 400, 401, 302),
  framing: fc.constantFrom("length", "chunked", "none"),
  isCompressed: fc.constantFrom(false, false, true),
  /** The share of the body that is sent. */
  sent: fc.constantFrom(1, 0, 0.3, 0.5, 0.9),
  ranges: fc.constantFrom(
    "honoured",
    "ignored",
    "short",
    "shifted",
    "unconditional",
    "as 200",
    "unlabelled",
    "overlong",
  ),
  /** Whether the file changes before this response. */
  isChanged: fc.constantFrom(false, false, true),
});
type Fault = typeof faultOf extends fc.Arbitrary<infer T> ? T : never;
const noFault: Fault = {
  status: 200,
  framing: "length",
  isCompressed: false,
  sent: 1,
  ranges: "honoured",
  isChanged: false,
};

/** All versions have the same length, so only a validator tells them apart. */
const contentOf = (path: string, version: number): string =>
  Array.from({ length: 40 }, (_, i) => hash("sha256", `${path} ${version} ${i}`)).join("");

class FaultyArchive {
  readonly versions = new Map(files.map((path) => [path, 0]));
  /** The paths of the GET requests. */
  readonly requested: string[] = [];
  /** Path → what its responses wait for. */
  readonly delays = new Map<string, Promise<void>>();
  readonly #faults: Map<string, Fault[]>;

  constructor(faults: readonly Fault[][]) {
    const paths = [...Object.keys(listings), ...files];
    this.#faults = new Map(paths.map((path, i) => [path, [...(faults[i] ?? [])]]));
  }

  heal(): void {
    this.#faults.clear();
  }

  async respond(request: string): Promise<Buffer> {
    const [method, path = ""] = request.split(" ");
    await this.delays.get(path);
    if (method === "GET") this.requested.push(path);
    if (path.startsWith("/down")) return Buffer.from(maintenancePage);
    let fault = (method === "GET" && this.#faults.get(path)?.shift()) || noFault;
    if (fault.status !== 200)
      return Buffer.from(
        `HTTP/1.1 ${fault.status} No\r\nRetry-After: 0\r\nLocation: ${fault.isChanged ? "/down.html" : `/down${path}`}\r\nConnection: close\r\n\r\n`,
      );
    const isFile = this.versions.has(path);
    const version = (this.versions.get(path) ?? 0) + Number(isFile && fault.isChanged);
    if (isFile) this.versions.set(path, version);
    const whole = Buffer.from(listings[path] ?? contentOf(path, version));
    // Nothing exposes wrong bytes in a range that is cut off before it is too long.
    if (fault.ranges === "overlong" && request.includes("range:")) fault = { ...fault, sent: 1 };
    const { status, fields, part } = select(whole, `"${version}"`, request, fault);
    const body = fault.isCompressed ? gzipSync(part) : part;
    const head = [
      `HTTP/1.1 ${status} OK`,
      ...fields,
      `Content-Type: ${isFile ? "text/plain" : "text/html"}`,
      "Connection: close",
      ...(fault.isCompressed ? ["Content-Encoding: gzip"] : []),
      ...{
        length: [`Content-Length: ${body.length}`],
        chunked: ["Transfer-Encoding: chunked"],
        none: [],
      }[fault.framing],
    ];
    const framed = fault.framing === "chunked" ? chunked(body) : body;
    // Nothing can tell a body without framing that ends twice at the same byte from a whole one.
    const cut =
      fault.sent === 1
        ? framed.length
        : Math.floor(fault.sent * (framed.length - 12)) + this.#cuts(path);
    return Buffer.concat([
      Buffer.from(`${head.join("\r\n")}\r\n\r\n`),
      framed.subarray(0, method === "HEAD" ? 0 : cut),
    ]);
  }

  #cuts(path: string): number {
    return this.#faults.get(path)?.length ?? 0;
  }
}

const chunked = (body: Buffer): Buffer =>
  Buffer.concat([
    Buffer.from(`${body.length.toString(16)}\r\n`),
    body,
    Buffer.from("\r\n0\r\n\r\n"),
  ]);

/** Applies the range of a request. */
function select(whole: Buffer, etag: string, request: string, { ranges }: Fault) {
  const asked = Number(/^range: bytes=(\d+)-/im.exec(request)?.[1] ?? whole.length);
  const isSame = request.includes(`if-range: ${etag}`) || ranges === "unconditional";
  const half = whole.length >> 1;
  if (asked === whole.length && ranges === "as 200")
    return {
      status: 200,
      fields: [`ETag: ${etag}`, `Content-Range: bytes 0-${half - 1}/${whole.length}`],
      part: whole.subarray(0, half),
    };
  if (asked >= whole.length || ranges === "ignored" || !isSame)
    return { status: 200, fields: [`ETag: ${etag}`], part: whole };
  const first = ranges === "shifted" ? asked - 1 : asked;
  const part = whole.subarray(first, ranges === "short" ? first + 7 : undefined);
  const range = `Content-Range: bytes ${first}-${first + part.length - 1}/${whole.length}`;
  if (ranges === "unlabelled") return { status: 200, fields: [`ETag: ${etag}`], part };
  const fields = [`ETag: ${etag}`, range];
  return {
    status: ranges === "as 200" ? 200 : 206,
    fields,
    part: ranges === "overlong" ? whole : part,
  };
}

/** Runs `work` with a function that imports the archive. That returns the files, or `undefined` if the import fails. */
async function withImports(
  archive: FaultyArchive,
  work: (
    run: (progress?: ImportProgress) => Promise<Record<string, string> | undefined>,
    staging: string,
  ) => Promise<void>,
): Promise<void> {
  const server = createServer((socket) => {
    socket.on("error", () => undefined);
    socket.once("data", async (request) => socket.end(await archive.respond(String(request))));
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}/`;
  const staging = await mkdtemp(join(tmpdir(), "smalti-faulty-"));
  const run = async (progress: ImportProgress = {}) =>
    (await openSource({ kind: "http", url })).fetch(staging, progress).then(readTexts, (error) => {
      assert.ok(error instanceof SourceError, String(error));
      return undefined;
    });
  await work(run, staging).finally(() =>
    rm(staging, { recursive: true }).finally(() => server.close()),
  );
}

/** Damages the unfinished downloads. */
function zeroPartialFiles(staging: string): void {
  for (const file of globSync(join(staging, "partial/*")).filter(
    (name) => !name.endsWith(".validator"),
  ))
    writeFileSync(file, readFileSync(file).fill(0));
}

/** Returns the version of each file, -1 for bytes that the archive has never had. */
const versionsIn = (texts: Record<string, string>): number[] =>
  files.map((path) =>
    [0, 1, 2, 3, 4, 5, 6].findIndex((n) => texts[path.slice(1)] === contentOf(path, n)),
  );

test("an import from a faulty server has whole files, or fails", async () => {
  const script = fc.array(fc.array(faultOf, { maxLength: 6 }), { minLength: 5, maxLength: 5 });
  const scripts = await fc.sample(script, {
    numRuns: draws(30, 150, 500),
    seed: seedOf("faulty sources"),
  });
  const outcomes = { failed: 0, succeeded: 0 };
  // The imports mostly wait between their attempts.
  const tryScript = (faults: Fault[][]) => {
    const archive = new FaultyArchive(faults);
    return withImports(archive, async (run, staging) => {
      for (let i = 0; i < 3; i++) {
        const texts = await run();
        outcomes[texts ? "succeeded" : "failed"]++;
        if (texts === undefined && i === 1) zeroPartialFiles(staging);
        assert.ok(!(texts && versionsIn(texts).includes(-1)), JSON.stringify(faults));
      }
      archive.heal();
      assert.deepEqual(
        versionsIn((await run()) ?? {}),
        [...archive.versions.values()],
        JSON.stringify(faults),
      );
    });
  };
  await Promise.all(scripts.map(tryScript));
  assert.ok(Math.min(outcomes.failed, outcomes.succeeded) > scripts.length / 4);
});

test("progress counts anew if the file has changed since the last run", async () => {
  const cut = (sent: Fault["sent"]): Fault => ({ ...noFault, sent });
  const [refused, short] = [
    { ...noFault, status: 401 },
    { ...noFault, ranges: "short" },
  ] as const;
  const later = [{ ...noFault, isChanged: true }, cut(0.3), short, short, short, short];
  const archive = new FaultyArchive([[], [], [cut(0.9), refused, ...later]]);
  await withImports(archive, async (run) => {
    assert.equal(await run(), undefined);
    assert.deepEqual(versionsIn((await run()) ?? {}), [1, 0, 0]);
  });
});

test("an import does not download again what a failed one has finished", async () => {
  const archive = new FaultyArchive([[], [], [{ ...noFault, status: 400 }]]);
  const others = Promise.withResolvers<void>();
  archive.delays.set("/a", others.promise);
  let finished = 0;
  await withImports(archive, async (run) => {
    assert.equal(await run({ onFile: () => ++finished === 2 && others.resolve() }), undefined);
    archive.requested.length = 0;
    assert.deepEqual(versionsIn((await run()) ?? {}), [0, 0, 0]);
    assert.deepEqual(archive.requested, ["/", "/d/", "/a"]);
  });
});
