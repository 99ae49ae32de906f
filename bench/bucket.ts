import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { mkdir, mkdtemp, rm, stat, writeFile } from "node:fs/promises";
import { type AddressInfo, connect, createServer, type Socket } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { sha256 } from "../src/core/crypto/index.ts";
import { startNet, until } from "../test/support/hosts/net.ts";
import { largePath } from "../test/support/storage/large-files.ts";
import { type S3Server, startS3 } from "../test/support/storage/s3-server.ts";
import { needTools, runTool } from "../test/support/tools.ts";

const roundTripMs = 50;
const rounds = 3;

/** Forwards after half a round trip. At most `windowBytes` are unacknowledged, as in TCP. */
function delay(from: Socket, to: Socket, windowBytes: number): void {
  let inFlight = 0;
  const later = (act: () => unknown): unknown => setTimeout(act, roundTripMs / 2);
  from.on("data", (bytes) => {
    inFlight += bytes.length;
    if (inFlight > windowBytes) from.pause();
    const acknowledge = (): void => {
      inFlight -= bytes.length;
      if (inFlight <= windowBytes) from.resume();
    };
    later(() => to.write(bytes, () => later(acknowledge)));
  });
  from.on("error", () => undefined).on("close", () => later(() => to.end()));
}

/** Returns the rate of a download, MB/s. */
async function download(url: string, bytes: number, ...args: string[]): Promise<number> {
  const format = ["-w", "%{size_download} %{time_total}"];
  const { stdout } = await runTool("curl", ["-sf", "-o", "/dev/null", ...format, ...args, url]);
  const [size, seconds = 0] = stdout.split(" ").map(Number);
  assert.equal(size, bytes);
  return bytes / seconds / 1e6;
}

async function measure(server: S3Server, bytes: number, windowBytes: number): Promise<object[]> {
  const proxy = createServer((near) => {
    const far = connect(Number(new URL(server.endpoint).port), "127.0.0.1");
    delay(near, far, windowBytes);
    delay(far, near, windowBytes);
  }).listen(0, "127.0.0.1");
  await once(proxy.unref(), "listening");
  const endpoint = `http://127.0.0.1:${(proxy.address() as AddressInfo).port}`;
  const settings = {
    SMALTI_BLOBS_S3: `{ endpoint = "${endpoint}", bucket = "content", prefix = "${windowBytes}/" }`,
    SMALTI_BLOBS_CACHE: "0",
    AWS_ACCESS_KEY_ID: server.accessKey,
    AWS_SECRET_ACCESS_KEY: server.secretKey,
  };
  Object.assign(process.env, settings);
  const net = await startNet({ writers: 1, readers: 0, logLevel: "silent" });
  try {
    const { http, host } = net.host("w0");
    const directory = join(net.directory, "work");
    await mkdir(directory);
    const rows: object[] = [];
    for (let round = 0; round < rounds; round++) {
      const content = randomBytes(bytes);
      const digest = sha256(content);
      await writeFile(join(directory, "file"), content);
      await net.must("publish", directory, "data");
      const path = largePath(join(host.home, "data"), digest);
      await until(async () => (await stat(path)).blocks === 0, 300_000, "the file is evicted");
      const plainMBps = await download(
        `${endpoint}/content/${windowBytes}/large/${digest}`,
        bytes,
        ...["--aws-sigv4", "aws:amz:us-east-1:s3", "-u", `${server.accessKey}:${server.secretKey}`],
        ...["-H", "x-amz-content-sha256: UNSIGNED-PAYLOAD"],
      );
      const hostMBps = await download(`${http}/data/file`, bytes);
      rows.push({
        windowMiB: windowBytes / 2 ** 20,
        plainMBps,
        hostMBps,
        ratio: hostMBps / plainMBps,
      });
    }
    return rows;
  } finally {
    for (const name of Object.keys(settings)) delete process.env[name];
    await net.stop();
    proxy.close();
  }
}

/** curl downloads an evicted file from a host, and the same object from its bucket, which is 50 ms from both. */
export async function benchBucket(mebibytes: number): Promise<readonly object[]> {
  needTools("curl");
  const work = await mkdtemp(join(tmpdir(), "smalti-bucket-"));
  const server = await startS3(work);
  try {
    await server.createBucket("content");
    // Linux's default limit for a receive buffer, and one that limits nothing.
    const usual = await measure(server, mebibytes * 2 ** 20, 6 * 2 ** 20);
    return [...usual, ...(await measure(server, mebibytes * 2 ** 20, 64 * 2 ** 20))];
  } finally {
    await server.kill();
    await rm(work, { recursive: true, force: true });
  }
}
