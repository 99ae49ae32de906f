// Tier: long
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { mkdir, readdir, writeFile } from "node:fs/promises";
import { type IncomingMessage, request, type ServerResponse } from "node:http";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { frameOf, writeItemHeader } from "../../../src/app/shared/http/index.ts";
import { sha256 } from "../../../src/core/crypto/index.ts";
import { signFetchRequest } from "../../../src/core/mirror/index.ts";
import { loadKeyFile } from "../../../src/io/files/index.ts";
import { type HostProcess, type Net, startNet, until } from "../../support/hosts/net.ts";
import { serveFor } from "../../support/http/local-server.ts";
import { type Publisher, publisherOf } from "../../support/mirror/publisher.ts";

const megabyte = 1_000_000;

describe("streamed uploads and relays", () => {
  let net: Net;
  let publisher: Publisher;
  let hosts: readonly HostProcess[];
  before(async () => {
    net = await startNet({ writers: 4, readers: 1 });
    hosts = [...net.writers, ...net.readers];
    publisher = await publisherOf(net);
  });
  after(() => net.stop());

  const writer = (i: number): string => net.writers[i]?.http ?? assert.fail();

  async function directoryOf(name: string, sizes: readonly number[]): Promise<string> {
    const directory = join(net.directory, name);
    await mkdir(directory);
    for (const [i, size] of sizes.entries())
      await writeFile(join(directory, `f${String(i).padStart(4, "0")}`), randomBytes(size));
    return directory;
  }

  /** Bytes of content that each writer has received from other hosts: through relays, and by its own requests. */
  function received(): Promise<{ relayed: number; fetched: number }[]> {
    const read = async ({ host }: HostProcess) => {
      const text = await (await fetch(`${host.admin}/metrics`)).text();
      const sums = { relayed: 0, fetched: 0 };
      for (const [, peer, bytes] of text.matchAll(/^smalti_sync_bytes_total\{(.*)\} (\S+)$/gm))
        sums[peer?.includes('"relay"') ? "relayed" : "fetched"] += Number(bytes);
      return sums;
    };
    return Promise.all(net.writers.map(read));
  }

  /** Passes a request on to the first writer. `onPiece` sees the number of bytes so far, and may delay or end them. */
  async function pass(
    incoming: IncomingMessage,
    response: ServerResponse,
    onPiece: (bytes: number) => Promise<boolean> | boolean = () => true,
  ): Promise<void> {
    const { method, headers, url } = incoming;
    const onward = request(`${writer(0)}${url}`, { method, headers }, (reply) =>
      reply.pipe(response.writeHead(reply.statusCode ?? 502, reply.headers)),
    ).on("error", () => response.destroy());
    let bytes = 0;
    for await (const piece of incoming) {
      await new Promise((done) => onward.write(piece, done));
      bytes += piece.length;
      if (!(await onPiece(bytes))) return void onward.destroy();
    }
    onward.end();
  }

  test("an upload takes one request if it is tiny, and two at any other size", async (t) => {
    const requests: string[] = [];
    const gate = await serveFor(t, (incoming, response) => {
      if (incoming.method !== "GET") requests.push(`${incoming.method} ${incoming.url}`);
      void pass(incoming, response);
    });
    const sizes = { tiny: [100], mixed: [0, 8000, 131_072, 131_073, 200_000, 1_048_577, 50] };
    for (const [name, count] of [["tiny", 1] as const, ["mixed", 2] as const]) {
      await net.agree(await publisher.publish(await directoryOf(name, sizes[name]), name, [gate]));
      assert.deepEqual(requests.splice(0), Array(count).fill("POST /.smalti/v1/uploads"));
    }
  });

  test("every writer receives content while it is uploaded, and only once", async (t) => {
    const sizes = [...Array(300).fill(8000), ...Array(5).fill(200_000), 9 * megabyte];
    const total = sizes.reduce((sum, size) => sum + size);
    const start = await received();
    const since = async () =>
      (await received()).slice(1).map(({ relayed, fetched }, i) => ({
        relayed: relayed - (start[i + 1]?.relayed ?? 0),
        fetched: fetched - (start[i + 1]?.fetched ?? 0),
      }));
    // The end of the last file is held back until all writers have a part of that file.
    const isUnderWay = async () => (await since()).every(({ relayed }) => relayed > 5 * megabyte);
    let held: Promise<unknown> | undefined;
    const gate = await serveFor(t, (incoming, response) => {
      void pass(incoming, response, async (bytes) => {
        if (bytes > total - megabyte) held ??= until(isUnderWay, 30_000, "the relay is under way");
        await held?.catch(() => undefined);
        return true;
      });
    });
    const height = await publisher.publish(await directoryOf("chain", sizes), "chain", [gate]);
    await (held ?? assert.fail("nothing was held back"));
    await net.agree(height, 30_000);
    for (const { relayed, fetched } of await since()) {
      assert.equal(relayed, total);
      assert.ok(fetched < 100_000, `${fetched} bytes were fetched again`);
    }
  });

  test("an interrupted upload continues where it ended", async (t) => {
    let [sent, cuts] = [0, 0];
    const gate = await serveFor(t, (incoming, response) => {
      let last = 0;
      void pass(incoming, response, async (bytes) => {
        [sent, last] = [sent + bytes - last, bytes];
        if (bytes < 5 * megabyte) return true;
        cuts++;
        return false;
      });
    });
    const directory = await directoryOf("cut", [12 * megabyte]);
    await net.agree(await publisher.publish(directory, "cut", [gate]), 30_000);
    assert.ok(cuts >= 2, `${cuts} cuts`);
    assert.ok(sent < 24 * megabyte, `${sent} bytes were sent`);
  });

  test("an upload continues if the writer stores the interrupted stream only after it was asked", async (t) => {
    let [posts, late] = [0, (): void => undefined];
    const gate = await serveFor(t, async (incoming, response) => {
      const post = incoming.method === "POST" ? ++posts : 0;
      if (post === 3) response.once("finish", () => late());
      if (post !== 2) return pass(incoming, response);
      const half = Buffer.concat(await incoming.toArray()).subarray(0, megabyte);
      late = () =>
        void fetch(`${writer(0)}${incoming.url}`, { method: "POST", headers, body: half }).catch(
          () => undefined,
        );
      response.destroy();
    });
    await publisher.publish(await directoryOf("late", [2 * megabyte]), "late", [gate]);
  });

  test("a file that has changed is not uploaded to the other writers too", async (t) => {
    for (const size of [200_000, 100_000]) {
      const directory = await directoryOf(`changed${size}`, [200_000]);
      let uploads = 0;
      const forward: Parameters<typeof serveFor>[1] = async (incoming, response) => {
        if (incoming.method === "POST" && ++uploads === 1)
          await writeFile(join(directory, "f0000"), randomBytes(size));
        await pass(incoming, response).catch(() => undefined);
      };
      const gates = [await serveFor(t, forward), await serveFor(t, forward)];
      await assert.rejects(publisher.publish(directory, "changed", gates), {
        code: "LOCAL_CHANGED",
      });
      assert.ok(uploads <= 2, `${uploads} requests`);
    }
  });

  /** An update of one large file that nobody has uploaded, and the pieces of a relay of it. */
  function relayOf(tree: string, bend: object = {}, signer = publisher.key.signer) {
    const content = randomBytes(3 * megabyte);
    const blob = { digest: sha256(content), size: content.length };
    const leaf = { kind: "file", ...blob, executable: false } as const;
    const changes = [{ path: "f", leaf, expect: "absent" }] as const;
    const { update, bytes } = publisher.sign({ tree, baseHeight: 0, changes });
    const list = { digest: sha256(bytes), size: bytes.length };
    const claims = { ...update.record, ...list, atMs: Date.now(), from: "", ...bend };
    const item = (header: typeof blob, body: Uint8Array) =>
      Buffer.concat([writeItemHeader({ ...header, start: 0 }), body]);
    const ticket = frameOf(signFetchRequest(claims, signer));
    const record = Buffer.concat([frameOf(update.wire), frameOf(new Uint8Array(0))]);
    return { blob, content, ticket, record, list: item(list, bytes), item };
  }

  const headers = { "content-type": "application/vnd.smalti.stream" };
  const relayUrl = (via = "00000000"): string => `${writer(1)}/.smalti/v1/relays?via=${via}`;

  async function post(url: string, ...pieces: readonly Uint8Array[]): Promise<unknown> {
    const response = await fetch(url, { method: "POST", headers, body: Buffer.concat(pieces) });
    const { code, state } = (await response.json()) as { code?: string; state?: string };
    return code ?? state ?? "ok";
  }

  test("a host takes only what a permitted publisher has signed", async () => {
    const keyFile = join(hosts[0]?.host.home ?? "", "config", "keys", "node.json");
    const { signer: stranger } = await loadKeyFile(keyFile, "node");
    const offer = (bend: object, signer?: typeof stranger) =>
      post(relayUrl(), relayOf("t", bend, signer).ticket);
    assert.equal(await offer({}), "ok");
    assert.equal(await offer({}, stranger), "BAD_SIGNATURE");
    assert.equal(await offer({ publisher: stranger.publicKey }, stranger), "NOT_PERMITTED");
    assert.equal(await offer({ group: sha256(Buffer.from("other")) }), "NOT_PERMITTED");
    assert.equal(await offer({ from: "w0" }), "NOT_PERMITTED");
    assert.equal(await offer({ atMs: Date.now() - 3_600_000 }), "BAD_REQUEST");
    // The chain may bring broken streams back. They count against their publisher, so later tests need another one.
    await net.must("publisher", "grant", stranger.publicKey, "t");
    const broken = () => relayOf("t", { publisher: stranger.publicKey }, stranger);
    const isGranted = async () => (await post(relayUrl(), broken().ticket)) === "ok";
    await until(isGranted, 20_000, "the host knows of the grant");
    const { ticket, list, blob, content, item } = broken();
    const other = relayOf("t");
    assert.equal(await post(relayUrl("x"), ticket), "BAD_REQUEST");
    assert.equal(await post(relayUrl(), Buffer.alloc(8, 255)), "TOO_LONG");
    // Each stream has an update of its own: the chain may bring an earlier one back to this host.
    const [first, second, third] = [broken(), broken(), broken()];
    assert.equal(await post(relayUrl(), first.ticket, other.list), "NOT_NAMED");
    const unnamed = item(other.blob, other.content);
    assert.equal(await post(relayUrl(), second.ticket, second.list, unnamed), "NOT_NAMED");
    const corrupt = item(third.blob, other.content);
    assert.equal(await post(relayUrl(), third.ticket, third.list, corrupt), "BLOB_CORRUPT");
    const cut = item(blob, content.subarray(megabyte));
    assert.equal(await post(relayUrl(), ticket, list, cut), "BAD_REQUEST");
    const partial = join(hosts[1]?.host.home ?? "", "data", "blobs", "partial");
    const left = (await readdir(partial)).filter((name) => name.startsWith(blob.digest));
    assert.deepEqual(left, []);
    assert.equal((await fetch(`${writer(1)}/.smalti/blob/sha256/${blob.digest}`)).status, 404);
  });

  test("once a push is complete, its ticket opens no relay", async () => {
    const { ticket, list, blob, content, item } = relayOf("pushed");
    assert.equal(await post(relayUrl(""), ticket, list), "ok");
    assert.equal(await post(relayUrl(""), ticket, list, item(blob, content)), "ok");
    assert.equal(await post(relayUrl(), ticket), "TOO_LATE");
  });

  test("garbage collection keeps what a running relay has brought", async (t) => {
    const { ticket, list, blob, content, item } = relayOf("kept");
    const sender = request(relayUrl(), { method: "POST", headers }).on("error", () => undefined);
    t.after(() => sender.destroy());
    sender.write(Buffer.concat([ticket, list, item(blob, content)]));
    const isStored = async (digest: string) =>
      (await fetch(`${writer(1)}/.smalti/blob/sha256/${digest}`, { method: "HEAD" })).ok;
    await until(() => isStored(blob.digest), 20_000, "the file has arrived");
    await net.must("gc", "--home", hosts[1]?.host.home ?? "");
    for (const digest of [list.toString("hex", 0, 32), blob.digest])
      assert.ok(await isStored(digest));
  });

  test("a previous host that drips is dropped once the update is ordered", async (t) => {
    const { ticket, record, list, blob, content, item } = relayOf("drips");
    const before = (await received())[1]?.relayed ?? 0;
    const liar = request(relayUrl(), { method: "POST", headers }).on("error", () => undefined);
    liar.write(Buffer.concat([ticket, list, item(blob, Buffer.alloc(1000))]));
    const timer = setInterval(() => liar.write("x"), 200);
    t.after(() => {
      clearInterval(timer);
      liar.destroy();
    });
    const hasBegun = async () => ((await received())[1]?.relayed ?? 0) > before;
    await until(hasBegun, 20_000, "the relay has begun");
    assert.equal(await post(relayUrl(), ticket), "BUSY");
    const upload = `${writer(0)}/.smalti/v1/uploads`;
    assert.equal(await post(upload, record, list, item(blob, content)), "ordered");
    const isServed = async () => (await fetch(`${writer(1)}/drips/f`, { method: "HEAD" })).ok;
    await until(isServed, 60_000, "the writer has fetched the file itself");
    assert.equal(await post(relayUrl(), ticket), "TOO_LATE");
  });
});
