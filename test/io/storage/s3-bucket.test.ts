// Tier: ci, own-process
import assert from "node:assert/strict";
import { createHash, createHmac } from "node:crypto";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { createServer, type IncomingMessage, type RequestListener, type Server } from "node:http";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import type { Bucket } from "../../../src/io/ports/index.ts";
import { openS3Bucket } from "../../../src/io/storage/index.ts";
import { createBodyServer } from "../../support/http/body-server.ts";

const errorOf = (code: string): string =>
  `<?xml version="1.0" encoding="UTF-8"?><Error><Code>${code}</Code><Message>no</Message></Error>`;

const whole =
  '<CompleteMultipartUploadResult><Location>l</Location><Bucket>b</Bucket><Key>k</Key><ETag>"whole"</ETag></CompleteMultipartUploadResult>';

/** A last page, with the empty token that some services send. */
const listOf = (key: string): string =>
  `<ListBucketResult><IsTruncated>false</IsTruncated><NextContinuationToken></NextContinuationToken><Contents><Key>${key}</Key><Size>1</Size></Contents></ListBucketResult>`;

const hmac = (key: string | Buffer, text: string): Buffer =>
  createHmac("sha256", key).update(text).digest();

/**
 * Computes a signature by Amazon's text ("Signature Calculations for the Authorization Header"), and says what is wrong
 * with a request. Like Amazon, it refuses headers of a kind that must be signed but are not.
 */
function faultOf({ method, url = "", headers }: IncomingMessage, body: Buffer): string {
  const parts =
    /Credential=([^/]+)\/(\d+)\/([^/]+)\/s3\/aws4_request, ?SignedHeaders=([^,]+), ?Signature=(\w+)/;
  const [, key, day = "", region = "", signedNames = "", signature] =
    parts.exec(headers.authorization ?? "") ?? [];
  if (key !== "AKIA") return "InvalidAccessKeyId";
  const signed = signedNames.split(";");
  const mustBe = Object.keys(headers).filter((name) => /^(host|content-md5|x-amz-.*)$/.test(name));
  if (mustBe.some((name) => !signed.includes(name))) return "AccessDenied: HeadersNotSigned";
  if (headers["x-amz-security-token"] !== "token") return "InvalidToken";
  const content = createHash("sha256").update(body).digest("hex");
  if (headers["x-amz-content-sha256"] !== content) return "XAmzContentSHA256Mismatch";
  const [path = "", query = ""] = url.split("?");
  const sorted = query.split("&").map((one) => (one.includes("=") || one === "" ? one : `${one}=`));
  const values = signed.map((name) => `${name}:${String(headers[name]).trim()}\n`).join("");
  const canonical = [method, path, sorted.sort().join("&"), values, signedNames, content].join(
    "\n",
  );
  const scope = `${day}/${region}/s3/aws4_request`;
  const hash = createHash("sha256").update(canonical).digest("hex");
  const text = ["AWS4-HMAC-SHA256", headers["x-amz-date"], scope, hash].join("\n");
  const secret = [day, region, "s3", "aws4_request"].reduce<string | Buffer>(hmac, "AWS4secret");
  return hmac(secret, text).toString("hex") === signature ? "" : "SignatureDoesNotMatch";
}

test("requests are signed as Amazon demands, also with temporary keys", async () => {
  const objects = new Map<string, Buffer>();
  const faults: string[] = [];
  const server = createBodyServer(async (request, response, body) => {
    const fault = faultOf(request, body);
    const { method, url = "", headers } = request;
    const [path = "", query = ""] = url.split("?");
    if (fault !== "") {
      faults.push(`${method} ${url}: ${fault}`);
      response.writeHead(403).end(errorOf(fault));
    } else if (query.includes("list-type"))
      response.end(
        `<ListBucketResult>${[...objects].map(([key, { length }]) => `<Contents><Key>${key.slice(3)}</Key><Size>${length}</Size></Contents>`).join("")}</ListBucketResult>`,
      );
    else if (query.startsWith("uploads"))
      response.end(
        "<InitiateMultipartUploadResult><Bucket>b</Bucket><Key>k</Key><UploadId>u</UploadId></InitiateMultipartUploadResult>",
      );
    else if (method === "PUT") {
      objects.set(path, Buffer.concat([objects.get(path) ?? Buffer.alloc(0), body]));
      response.writeHead(200, { etag: '"part"' }).end();
    } else if (method === "POST") response.end(whole);
    else if (method === "DELETE") {
      objects.delete(path);
      response.writeHead(204).end();
    } else if (method === "HEAD" && !objects.has(path)) response.writeHead(404).end();
    else {
      const [, start = 0, end = ""] = /(\d+)-(\d+)/.exec(headers.range ?? "") ?? [];
      const bytes = objects.get(path) ?? Buffer.alloc(0);
      const part = end === "" ? bytes : bytes.subarray(Number(start), Number(end) + 1);
      response.writeHead(end === "" ? 200 : 206, { "content-length": String(part.length) });
      response.end(method === "HEAD" ? undefined : part);
    }
  });
  await new Promise<void>((done) => server.listen(0, "127.0.0.1", done));
  const endpoint = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  const keys = async () => ({ accessKey: "AKIA", secretKey: "secret", sessionToken: "token" });
  const bucket = openS3Bucket({ endpoint, bucket: "b", region: "eu-west-1", prefix: "p/", keys });
  const work = await mkdtemp(join(tmpdir(), "smalti-signed-"));
  try {
    for (const bytes of [5, 9 * 1024 * 1024]) {
      const path = join(work, String(bytes));
      await writeFile(path, Buffer.alloc(bytes, 7));
      await bucket.put(`n${bytes}`, { path, bytes });
    }
    assert.deepEqual(await bucket.get("n5", 1, 3), Buffer.of(7, 7));
    const listed: string[] = [];
    for await (const { name } of bucket.list()) listed.push(name);
    assert.deepEqual(listed.sort(), ["n5", `n${9 * 1024 * 1024}`]);
    await bucket.remove("n5");
    assert.equal(objects.size, 1);
    assert.deepEqual(faults, []);
  } finally {
    bucket.close();
    server.closeAllConnections();
    server.close();
    await rm(work, { recursive: true, force: true });
  }
});

/** A service that answers as Amazon's documentation allows, where most services answer otherwise. */
describe("a bucket whose answers hide an error", () => {
  let server: Server;
  let bucket: Bucket;
  let work: string;
  let answer: RequestListener;

  before(async () => {
    work = await mkdtemp(join(tmpdir(), "smalti-bucket-"));
    server = createServer((request, response) => {
      request.resume().on("end", () => answer(request, response));
    });
    await new Promise<void>((done) => server.listen(0, "127.0.0.1", done));
    const endpoint = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
    const keys = async () => ({ accessKey: "a", secretKey: "s" });
    bucket = openS3Bucket({ endpoint, bucket: "b", region: "us-east-1", prefix: "p/", keys });
  });
  after(async () => {
    bucket.close();
    server.closeAllConnections();
    server.close();
    await rm(work, { recursive: true, force: true });
  });

  test("only a missing object counts as missing, not a missing bucket", async () => {
    const getAfter404 = (body: string) => {
      answer = ({ url = "" }, response) =>
        url.includes("list-type")
          ? response.end(listOf("p/file2"))
          : response.writeHead(404).end(body);
      return bucket.get("file", 0, 10);
    };
    assert.equal(await getAfter404(errorOf("NoSuchKey")), undefined);
    await assert.rejects(getAfter404(errorOf("NoSuchBucket")), { code: "BUCKET_FAILED" });
    await assert.rejects(getAfter404("a page of some proxy"), { code: "BUCKET_FAILED" });
  });

  test("an object that is listed is not missing", async () => {
    let reads = 0;
    answer = ({ url = "" }, response) => {
      if (url.includes("list-type")) response.end(listOf("p/file"));
      else if (reads++ === 0) response.writeHead(404).end(errorOf("NoSuchKey"));
      else response.writeHead(206).end("x");
    };
    assert.deepEqual(await bucket.get("file", 0, 1), Buffer.of(120));
  });

  test("objects are listed by the prefix that their URLs have", async () => {
    const endpoint = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
    const keys = async () => ({ accessKey: "a", secretKey: "s" });
    for (const prefix of ["/m/", "./m/", "//m/./n/", "m//n", "m./", ".m/.", "./"]) {
      const one = openS3Bucket({ endpoint, bucket: "b", region: "r", prefix, keys });
      let key = "";
      answer = ({ url = "" }, response) => {
        const listed = new URL(url, endpoint).searchParams.get("prefix") ?? "";
        if (url.includes("list-type")) response.end(listOf(key.startsWith(listed) ? key : ""));
        else {
          key = url.slice("/b/".length);
          response.writeHead(206).end("x");
        }
      };
      await one.get("file", 0, 1);
      const names: string[] = [];
      for await (const { name } of one.list()) names.push(name);
      one.close();
      assert.deepEqual(names, ["file"], prefix);
    }
  });

  test("a login page is no upload", async () => {
    const path = join(work, "small");
    await writeFile(path, "content");
    answer = (_, response) => response.end("<html>Please log in</html>");
    await assert.rejects(bucket.put("small", { path, bytes: 7 }), { code: "BUCKET_FAILED" });
  });

  test("an upload in parts that ends with 200 and an error is no upload", async () => {
    const path = join(work, "large");
    const bytes = 9 * 1024 * 1024;
    await writeFile(path, Buffer.alloc(bytes, 7));
    let isJoined = false;
    answer = ({ method, url = "" }, response) => {
      // An older object has the same size.
      if (method === "HEAD") response.writeHead(200, { "content-length": String(bytes) }).end();
      else if (url.includes("uploads"))
        response.end(
          "<InitiateMultipartUploadResult><Bucket>b</Bucket><Key>k</Key><UploadId>u</UploadId></InitiateMultipartUploadResult>",
        );
      else if (method === "PUT") response.writeHead(200, { etag: '"part"' }).end();
      else response.end(isJoined ? whole : errorOf("InternalError"));
    };
    await assert.rejects(bucket.put("large", { path, bytes }), { code: "BUCKET_FAILED" });
    isJoined = true;
    await bucket.put("large", { path, bytes });
  });
});
