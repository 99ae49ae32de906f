// Tier: ci
import assert from "node:assert/strict";
import { createHash, randomBytes } from "node:crypto";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import type { IncomingMessage, ServerResponse } from "node:http";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { buffer } from "node:stream/consumers";
import { type TestContext, test } from "node:test";
import { ClaimedBucket } from "../../../src/io/storage/claimed-bucket.ts";
import { openS3Bucket } from "../../../src/io/storage/index.ts";
import { partBytesFor } from "../../../src/io/storage/s3-uploads.ts";
import { serveFor } from "../../support/http/local-server.ts";

/** Behaviour that the documents of S3 services describe. */

type Handler = (request: IncomingMessage, response: ServerResponse, body: Buffer) => unknown;

const refuse = (response: ServerResponse, status: number, code: string): unknown =>
  response.writeHead(status).end(`<Error><Code>${code}</Code></Error>`);

async function bucketFor(t: TestContext, handler: Handler) {
  const endpoint = await serveFor(t, async (request, response) =>
    handler(request, response, await buffer(request)),
  );
  const keys = async () => ({ accessKey: "a", secretKey: "s" });
  const bucket = openS3Bucket({ endpoint, bucket: "b", region: "r", prefix: "", keys });
  t.after(() => bucket.close());
  return bucket;
}

async function directoryFor(t: TestContext): Promise<string> {
  const directory = await mkdtemp(join(tmpdir(), "smalti-services-"));
  t.after(() => rm(directory, { recursive: true, force: true }));
  return directory;
}

test("only the parts that get SlowDown are sent again, each with its checksum", async (t) => {
  const content = randomBytes(17 * 2 ** 20);
  const path = join(await directoryFor(t), "file");
  await writeFile(path, content);
  const sent: string[] = [];
  const parts: Buffer[] = [];
  const bucket = await bucketFor(t, ({ method, url = "", headers }, response, body) => {
    const [, part] = /partNumber=(\d+)/.exec(url) ?? [];
    sent.push(part ?? `${method}`);
    if (method === "HEAD") return response.setHeader("content-length", content.length).end();
    if (headers["content-md5"] !== createHash("md5").update(body).digest("base64"))
      return refuse(response, 400, "InvalidDigest");
    if (url.includes("uploads")) return response.end("<UploadId>a+b/c=</UploadId>");
    if (part === undefined)
      return response.end("<CompleteMultipartUploadResult></CompleteMultipartUploadResult>");
    // More refusals than any other request is allowed.
    if (part === "2" && sent.filter((one) => one === "2").length <= 5)
      return refuse(response, 503, "SlowDown");
    parts[Number(part) - 1] = body;
    return response.setHeader("etag", '"1"').end();
  });
  await bucket.put("file", { path, bytes: content.length });
  assert.equal(sent.sort().join(" "), "1 2 2 2 2 2 2 3 HEAD POST POST");
  assert.ok(Buffer.concat(parts).equals(content));
});

test("no file has more than 1000 parts", () => {
  for (const bytes of [9e6, 8 * 2 ** 20 * 1000 + 1, 1e12 + 1])
    assert.ok(Math.ceil(bytes / partBytesFor(bytes)) <= 1000);
});

for (const supportsCondition of [true, false])
  test(`of two hosts that claim a prefix, one ${supportsCondition ? "wins" : "is refused later"}`, async (t) => {
    let owner: Buffer | undefined;
    // Both hosts find no owner.
    const unanswered: ServerResponse[] = [];
    const bucket = await bucketFor(t, ({ method, url = "", headers }, response, body) => {
      if (url.includes("list-type")) return response.end("<ListBucketResult/>");
      if (method === "GET" && unanswered.push(response) > 2) return response.end(owner);
      if (method === "GET")
        return unanswered.length === 2 && unanswered.map((one) => refuse(one, 404, "NoSuchKey"));
      if (headers["if-none-match"] && !supportsCondition)
        return refuse(response, 501, "NotImplemented");
      if (headers["if-none-match"] && owner) return refuse(response, 412, "PreconditionFailed");
      writes++;
      owner = body;
      return response.end();
    });
    let writes = 0;
    const uploaded = { isEmpty: true, sizeOf: () => undefined };
    const host = async (name: string) =>
      new ClaimedBucket(bucket, { directory: await directoryFor(t), owner: name, uploaded });
    const hosts = [await host("one"), await host("two")];
    await Promise.allSettled(hosts.map((one) => one.claim()));
    const checks = await Promise.allSettled(hosts.map((one) => one.verifyOwner()));
    assert.deepEqual(checks.map(({ status }) => status).sort(), ["fulfilled", "rejected"]);
    assert.equal(writes, supportsCondition ? 1 : 2);
  });

test("a host with a wrong clock signs with the time of the service", async (t) => {
  const serviceTime = new Date("2031-03-04T05:06:07Z");
  let requests = 0;
  const bucket = await bucketFor(t, ({ headers }, response) => {
    requests++;
    response.setHeader("date", serviceTime.toUTCString());
    if (String(headers["x-amz-date"]).startsWith("20310304T050")) response.writeHead(206).end("x");
    else refuse(response, 403, "RequestTimeTooSkewed");
  });
  for (const _ of [1, 2]) assert.equal((await bucket.get("file", 0, 1))?.length, 1);
  assert.equal(requests, 3);
});

test("an archived object is not missing, and the error names the cure", async (t) => {
  const bucket = await bucketFor(t, (_, response) => refuse(response, 403, "InvalidObjectState"));
  await assert.rejects(bucket.get("file", 0, 1), /archived; restore it/);
});

test("a service that ignores Range yields the right bytes, or a clear error", async (t) => {
  const content = randomBytes(3_000_000);
  const bucket = await bucketFor(t, (_, response) => response.end(content));
  for (const [start, end] of [
    [0, 10],
    [70_000, 2_000_000],
    [2_999_990, 3_000_100],
    [4e6, 5e6],
  ] as const)
    assert.deepEqual(await bucket.get("file", start, end), content.subarray(start, end));
  await assert.rejects(bucket.get("file", 1e9, 1e9 + 1), /ignores the header Range/);
});

test("a response that is no result fails the request", async (t) => {
  const switching = await bucketFor(t, ({ socket }) =>
    socket.write("HTTP/1.1 101 Switching Protocols\r\nupgrade: x\r\nconnection: upgrade\r\n\r\n"),
  );
  const failing = await bucketFor(t, (_, response) => refuse(response, 200, "InternalError"));
  const removals = [
    switching.remove("file"),
    failing.remove("file"),
    failing.versions?.removeOld("file"),
  ];
  await Promise.all(
    removals.map((one) => assert.rejects(async () => one, { code: "BUCKET_FAILED" })),
  );
});

test("a listing counts only if it has the owner", async (t) => {
  const bucket = await bucketFor(t, ({ url = "" }, response) =>
    response.end(url.includes("list-type") ? "<ListBucketResult/>" : "me"),
  );
  const uploaded = { isEmpty: true, sizeOf: () => undefined };
  const claimed = new ClaimedBucket(bucket, {
    directory: await directoryFor(t),
    owner: "me",
    uploaded,
  });
  await assert.rejects(claimed.list()[Symbol.asyncIterator]().next(), /does not list it/);
  await assert.rejects(claimed.put("file", { path: "", bytes: 0 }), /does not list it/);
});

test("a delete marker reveals versioning to credentials that may not request its state", async (t) => {
  const bucket = await bucketFor(t, ({ method }, response) =>
    method === "DELETE"
      ? response.writeHead(204, { "x-amz-delete-marker": "true" }).end()
      : refuse(response, 403, "AccessDenied"),
  );
  assert.equal(await bucket.versions?.areKept(), false);
  await bucket.remove("file");
  assert.equal(await bucket.versions?.areKept(), true);
  await assert.rejects(async () => bucket.versions?.removeOld("file"), /AccessDenied/);
});

test("a deletion that a proxy only acknowledges is repeated", async (t) => {
  let deletions = 0;
  const bucket = await bucketFor(t, ({ method }, response) => {
    if (method === "DELETE") deletions++;
    return response.writeHead(method === "HEAD" && deletions > 1 ? 404 : 200).end();
  });
  await bucket.remove("file");
  assert.equal(deletions, 2);
});

test("an expired token does not mean that a bucket keeps no versions", async (t) => {
  const bucket = await bucketFor(t, (_, response) => refuse(response, 400, "ExpiredToken"));
  await assert.rejects(async () => bucket.versions?.areKept(), /ExpiredToken/);
});

for (const fault of ["that the service has lost", "whose file was emptied"])
  test(`an upload ${fault} fails, although an object of its size exists`, async (t) => {
    const [path, bytes] = [join(await directoryFor(t), "file"), 9 * 2 ** 20];
    const isLost = fault.includes("lost");
    await writeFile(path, Buffer.alloc(isLost ? bytes : 0));
    const bucket = await bucketFor(t, ({ method, url = "" }, response) => {
      if (method === "HEAD") return response.setHeader("content-length", bytes).end();
      if (url.includes("uploads")) return response.end("<UploadId>u</UploadId>");
      if (method !== "POST") return response.setHeader("etag", '"1"').end();
      if (isLost) return refuse(response, 404, "NoSuchUpload");
      return response.end("<CompleteMultipartUploadResult></CompleteMultipartUploadResult>");
    });
    await assert.rejects(bucket.put("file", { path, bytes }), /NoSuchUpload|emptied/);
  });
