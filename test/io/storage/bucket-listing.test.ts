// Tier: ci
import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { openS3Bucket } from "../../../src/io/storage/s3-bucket.ts";
import { listObjects } from "../../../src/io/storage/s3-listing.ts";
import { serveFor } from "../../support/http/local-server.ts";

type Page = readonly [keys: readonly string[], nextToken: string | undefined];

function xmlOf([keys, token]: Page): string {
  const rows = keys.map((key) => `<Contents><Key>${key}</Key><Size>1</Size></Contents>`);
  const more = `<IsTruncated>true</IsTruncated><NextContinuationToken>${token}</NextContinuationToken>`;
  return `<ListBucketResult>${token ? more : ""}${rows.join("")}</ListBucketResult>`;
}

function bucketAt(t: TestContext, endpoint: string): ReturnType<typeof openS3Bucket> {
  const keys = async () => ({ accessKey: "a", secretKey: "s" });
  const bucket = openS3Bucket({ endpoint, bucket: "b", region: "r", prefix: "", keys });
  t.after(() => bucket.close());
  return bucket;
}

/** Lists a bucket whose nth response is `pageAt(n)`, up to the hundredth. */
async function list(t: TestContext, pageAt: (n: number) => Page): Promise<readonly string[]> {
  let requests = 0;
  const endpoint = await serveFor(t, (_, response) =>
    response.end(xmlOf(requests < 100 ? pageAt(requests++) : [[], undefined])),
  );
  const bucket = bucketAt(t, endpoint);
  const names: string[] = [];
  for await (const { name } of bucket.list()) names.push(name);
  return names;
}

const endless: Readonly<Record<string, readonly [(n: number) => Page, RegExp]>> = {
  "the same token": [(n) => [[`k${n}`], "t"], /repeats a continuation token/],
  "a cycle of tokens": [(n) => [[], `t${n % 3}`], /repeats a continuation token/],
  "new tokens for a cycle of pages": [(n) => [[`k${n % 3}`], `t${n}`], /repeats the same objects/],
};
for (const [name, [pageAt, message]] of Object.entries(endless))
  test(`a listing with ${name} fails`, (t) =>
    assert.rejects(list(t, pageAt), { code: "BUCKET_FAILED", message }));

test("a listing may have empty pages and unsorted keys", async (t) => {
  const pageAt = (n: number): Page => [n % 10 ? [] : [`k${30 - n}`], n < 30 ? `t${n}` : undefined];
  assert.deepEqual(await list(t, pageAt), ["k30", "k20", "k10", "k0"]);
});

test("new tokens do not keep a listing going forever", async () => {
  const follow = async (keysAt: (n: number) => readonly string[]): Promise<void> => {
    let n = 0;
    const objects = listObjects("bucket", async () => ({
      objects: keysAt(n).map((key) => ({ key, bytes: 1 })),
      nextToken: ++n < 200_000 ? `t${n}` : undefined,
    }));
    while (!(await objects.next()).done);
  };
  await assert.rejects(
    follow(() => []),
    /1000 pages in a row are empty/,
  );
  await assert.rejects(
    follow((n) => [`k${n}`]),
    /more than 100000 pages/,
  );
});

test("the listing that confirms a missing object ends too", { timeout: 30_000 }, async (t) => {
  const endpoint = await serveFor(t, ({ url = "" }, response) => {
    if (url.includes("list-type")) response.end(xmlOf([[], "t"]));
    else response.writeHead(404).end("<Error><Code>NoSuchKey</Code></Error>");
  });
  await assert.rejects(bucketAt(t, endpoint).get("name", 0, 1), /repeats a continuation token/);
});

test("a token reaches the service as it was sent", async (t) => {
  const tokens: (string | null)[] = [];
  const endpoint = await serveFor(t, ({ url = "" }, response) => {
    tokens.push(new URL(url, "http://host").searchParams.get("continuation-token"));
    response.end(xmlOf([[], tokens.length === 1 ? "1/a+b= &amp;%41" : undefined]));
  });
  for await (const _ of bucketAt(t, endpoint).list());
  assert.deepEqual(tokens, [null, "1/a+b= &%41"]);
});
