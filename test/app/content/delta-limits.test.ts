// Tier: ci
import assert from "node:assert/strict";
import { EventEmitter, once } from "node:events";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { get } from "node:http";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Readable } from "node:stream";
import { buffer } from "node:stream/consumers";
import { type TestContext, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import type { FastifyReply } from "fastify";
import { sendDelta } from "../../../src/app/client/publish/delta-upload.ts";
import { DeltaDownload } from "../../../src/app/host/content/delta-download.ts";
import { briefTimeouts } from "../../../src/app/host/content/fetch-options.ts";
import { LargeContent } from "../../../src/app/host/content/large-content.ts";
import { blobRoutes } from "../../../src/app/host/gateway/api/blob-routes.ts";
import {
  configureServer,
  limitContentRate,
  listenOn,
} from "../../../src/app/host/gateway/index.ts";
import { encodeCopies, uploadLargeRoute } from "../../../src/app/shared/api/index.ts";
import { fetchCuts } from "../../../src/app/shared/delta/index.ts";
import { openBlobStore, openStateStore } from "../../../src/io/storage/index.ts";
import { soleAttempt } from "../../support/http/attempt.ts";
import { bytesOf, digestOf, inPieces } from "../../support/storage/blob-rules.ts";
import { largePath } from "../../support/storage/large-files.ts";

const MiB = 2 ** 20;
const old = bytesOf(1, 2 * MiB);
const swapped = Buffer.concat([old.subarray(MiB), old.subarray(0, MiB)]);

async function storeOf(t: TestContext, ...contents: Buffer[]) {
  const directory = await mkdtemp(join(tmpdir(), "smalti-deltas-"));
  const index = await openStateStore(join(directory, "state"));
  const blobs = await openBlobStore(join(directory, "blobs"), index);
  t.after(async () => {
    await blobs.close();
    await index.close();
    await rm(directory, { recursive: true, force: true });
  });
  for (const bytes of contents)
    await blobs.putLarge(
      { digest: digestOf(bytes), size: bytes.length, offset: 0 },
      inPieces(bytes),
    );
  return { blobs, directory };
}

type Server = ReturnType<typeof configureServer>;

/** Serves blobs as a host does. The header `client` stands for a client's address. */
async function hostOf(t: TestContext, contents: Buffer[], prepare?: (server: Server) => void) {
  const { blobs, directory } = await storeOf(t, ...contents);
  const server = configureServer();
  t.after(() => server.close());
  server.addHook("onRequest", async (request) => {
    Object.defineProperty(request, "ip", { value: request.headers["client"] ?? "honest" });
  });
  prepare?.(server);
  const refetchBlob = t.mock.fn();
  blobRoutes(server, () => ({ blobs, refetchBlob }) as never);
  const url = `http://127.0.0.1:${await listenOn(server, { host: "127.0.0.1", port: 0 })}`;
  const urlOf = (bytes: Buffer): string => `${url}/.smalti/v1/blobs/${digestOf(bytes)}`;
  return { blobs, directory, url, urlOf, refetchBlob };
}

/** Returns a fetch of `next` by a host that has `base`. It resolves to the bytes transferred. */
async function mirrorOf(t: TestContext, base: Buffer, next: Buffer) {
  const { blobs } = await storeOf(t, base);
  const blob = { digest: digestOf(next), size: next.length, base: digestOf(base) };
  let bytes = 0;
  const onBytes = (_: string, more: number): void => {
    bytes += more;
  };
  const [log, { signal }] = [{ debug: () => undefined } as never, new AbortController()];
  const fetcher = new LargeContent({ blobs, log, signal, onBytes });
  const fetchFrom = async (source: string, how: "fetch" | "fetchIfSmallDelta" = "fetch") => {
    await fetcher[how](source, blob, briefTimeouts(20_000));
    assert.ok(next.equals(await blobs.read(blob.digest)));
    return bytes;
  };
  return { blobs, fetchFrom };
}

/** Publishes `next` as a delta against `base`. Returns the bytes sent; `undefined` if it must be sent whole. */
async function publish(
  t: TestContext,
  [base, next]: [Buffer, Buffer],
  prepare?: (server: Server) => void,
) {
  const { url } = await hostOf(t, [base], (server) => {
    prepare?.(server);
    server.put(uploadLargeRoute.route, ({ raw }) => buffer(raw).then(() => ({ complete: true })));
  });
  const file = join((await storeOf(t)).directory, "next");
  await writeFile(file, next);
  const digest = digestOf(next);
  const blob = { id: digest as never, digest, size: next.length, base: digestOf(base), file };
  let bytes = 0;
  const isSent = await sendDelta({ writer: url, attempt: soleAttempt() }, blob, (more) => {
    bytes += more;
  });
  return isSent ? bytes : undefined;
}

const onCuts = (act: (reply: FastifyReply) => unknown) => (server: Server) =>
  void server.addHook("onRequest", async ({ url }, reply) => {
    if (url.endsWith("/cuts")) await act(reply);
  });

test("a client's long cut delays no other client, and its abandoned requests cost nothing", {
  timeout: 30_000,
}, async (t) => {
  const [queued, last] = [bytesOf(2, MiB), bytesOf(3, MiB)];
  const events = new EventEmitter();
  const host = await hostOf(t, [old, swapped, queued, last], (server) =>
    server.addHook("preHandler", async (_, { raw }) => {
      raw.once("close", () => events.emit("closed"));
      setImmediate(() => events.emit("asked"));
    }),
  );
  const lend = host.blobs.lend.bind(host.blobs);
  const released = once(events, "released");
  t.after(() => events.emit("released"));
  const reads = t.mock.method(
    host.blobs,
    "lend",
    async function* (...asked: Parameters<typeof lend>) {
      if (asked[0] === digestOf(old)) await released;
      yield* lend(...asked);
    },
  );
  const headers = { client: "stranger" };
  const ask = async (bytes: Buffer) => {
    const request = get(`${host.urlOf(bytes)}/cuts`, { headers, agent: false });
    await once(events, "asked");
    return request.on("error", () => undefined);
  };
  const [long, shared, abandoned] = [await ask(old), await ask(swapped), await ask(queued)];
  abandoned.destroy();
  await once(events, "closed");
  assert.equal((await fetch(`${host.urlOf(swapped)}/cuts`)).status, 200);
  events.emit("released");
  assert.equal((await fetch(`${host.urlOf(last)}/cuts`, { headers })).status, 200);
  for (const request of [long, shared]) request.destroy();
  assert.deepEqual(
    reads.mock.calls.map((call) => call.arguments[0]),
    [old, swapped, last].map((bytes) => digestOf(bytes)),
  );
});

test("the rest of a blob costs one pass over it, and a HEAD request none", async (t) => {
  const host = await hostOf(t, [old]);
  const reads = t.mock.method(host.blobs, "stream");
  const copies = Array.from({ length: 256 }, (_, i) => ({
    at: 8192 * i + 1,
    baseAt: 0,
    length: 8191,
  }));
  const url = `${host.urlOf(old)}/rest?copies=${encodeCopies(copies)}`;
  await fetch(url, { method: "HEAD" });
  const rest = Buffer.from(await (await fetch(url)).arrayBuffer());
  assert.deepEqual(
    [...rest],
    copies.map(({ at }) => old[at - 1]),
  );
  assert.equal(reads.mock.callCount(), 8);
});

test("the rest of a blob is sent within the host's rate limit", async (t) => {
  const pace = t.mock.fn((body: unknown) => body);
  const host = await hostOf(t, [old], (server) =>
    limitContentRate(server, () => ({ bytesPerSecond: 1, pace }) as never),
  );
  const copies = encodeCopies([{ at: 1, baseAt: 0, length: old.length }]);
  await (await fetch(`${host.urlOf(old)}/rest?copies=${copies}`)).arrayBuffer();
  assert.equal(pace.mock.callCount(), 1);
});

test("a host that finds a blob damaged while it serves a delta fetches it again", async (t) => {
  for (const path of ["cuts", `rest?copies=${encodeCopies([{ at: 1, baseAt: 0, length: 1 }])}`]) {
    const host = await hostOf(t, [old]);
    await writeFile(largePath(host.directory, digestOf(old)), swapped);
    await fetch(`${host.urlOf(old)}/${path}`)
      .then((response) => response.arrayBuffer())
      .catch(() => undefined);
    assert.equal(host.refetchBlob.mock.callCount(), 1, path);
  }
});

test("a list of impossibly short chunks is refused", async (t) => {
  const list = Buffer.alloc(8 * 10_000);
  list.writeUInt32BE(old.length);
  const { url } = await hostOf(
    t,
    [],
    onCuts((reply) => reply.send(list)),
  );
  const remote = { server: url, digest: digestOf(old), size: old.length };
  assert.ok((await fetchCuts(remote, () => inPieces(old), {})) === undefined);
});

test("versions of very different sizes are not cut", async (t) => {
  const [short, long] = [bytesOf(2, 600_000), bytesOf(3, 5 * MiB)];
  const asked = t.mock.fn();
  await publish(t, [short, long], onCuts(asked));
  const host = await hostOf(t, [short], onCuts(asked));
  await (await mirrorOf(t, long, short)).fetchFrom(host.url);
  assert.equal(asked.mock.callCount(), 0);
});

test("a publisher goes on without the chunks if their request fails", async (t) => {
  const next = Buffer.concat([old.subarray(0, MiB), bytesOf(2, MiB)]);
  assert.equal(
    await publish(
      t,
      [old, next],
      onCuts((reply) => reply.hijack().raw.destroy()),
    ),
    MiB,
  );
});

test("a file that hosts can relay is sent whole if a delta saves little", async (t) => {
  const next = Buffer.concat([old.subarray(0, MiB / 2), bytesOf(2, 4 * MiB)]);
  assert.equal(await publish(t, [old, next]), undefined);
});

test("a base that is collected during the comparison is not the source's fault", async (t) => {
  const mirror = await mirrorOf(t, old, swapped);
  const host = await hostOf(
    t,
    [swapped],
    onCuts(() => mirror.blobs.remove([digestOf(old)])),
  );
  assert.equal(await mirror.fetchFrom(host.url), swapped.length);
});

test("hundreds of scattered changes, as in an archive, cost less than half of the file", async (t) => {
  const base = bytesOf(2, 6 * MiB);
  const next = Buffer.from(base);
  for (let at = 0; at < next.length; at += 8192) next.writeUInt32BE(at, at);
  const mirror = await mirrorOf(t, base, next);
  const reads = [t.mock.method(mirror.blobs, "lend"), t.mock.method(mirror.blobs, "stream")];
  const bytes = await mirror.fetchFrom((await hostOf(t, [next])).url);
  assert.ok(bytes < next.length / 2, `${bytes} bytes`);
  assert.ok(reads.reduce((sum, { mock }) => sum + mock.callCount(), 0) < 40);
});

test("a reader takes a large delta if it halves what the swarm would transfer", async (t) => {
  const base = bytesOf(2, 12 * MiB);
  const next = Buffer.concat([
    base.subarray(6 * MiB),
    bytesOf(3, 4.5 * MiB),
    base.subarray(0, 6 * MiB),
  ]);
  const mirror = await mirrorOf(t, base, next);
  assert.ok((await mirror.fetchFrom((await hostOf(t, [next])).url, "fetchIfSmallDelta")) < 5 * MiB);
});

test("a source that sends a large delta slowly is dropped, without blame", async (t) => {
  const next = Buffer.concat([old.subarray(MiB), bytesOf(2, MiB), old.subarray(0, MiB)]);
  let sent = 0;
  async function* drip(): AsyncGenerator<Buffer> {
    // About three times the usual minimum rate.
    for (; sent < MiB; sent += 4096) yield await sleep(20, Buffer.alloc(4096));
  }
  const host = await hostOf(t, [next], (server) =>
    server.addHook("onRequest", async ({ url }, reply) => {
      if (url.includes("/rest")) await reply.send(Readable.from(drip()));
    }),
  );
  const { blobs } = await storeOf(t, old);
  const [log, { signal }] = [{ debug: () => undefined } as never, new AbortController()];
  const deltas = new DeltaDownload({ blobs, log, signal, onBytes: () => undefined });
  const limits = {
    base: digestOf(old),
    changedMax: 1000,
    timeoutMs: 2000,
    minimumRate: { bytesPerMs: 1, lagMs: 2000 },
  };
  assert.equal(
    await deltas.fetch(host.url, { digest: digestOf(next), size: next.length }, limits),
    false,
  );
  assert.ok(sent > 0 && sent < MiB);
});
