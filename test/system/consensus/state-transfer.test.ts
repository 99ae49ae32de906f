// Tier: ci
import assert from "node:assert/strict";
import { appendFile, readdir, readFile, rm, writeFile } from "node:fs/promises";
import { request as ask, createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { appendVia, readOrder } from "../../support/hosts/load.ts";
import { type HostProcess, type Net, until } from "../../support/hosts/net.ts";
import { publishFiles, startTuned } from "../../support/hosts/repute.ts";

const offers = async ({ http }: HostProcess): Promise<boolean> =>
  (await fetch(`${http}/.smalti/state`)).ok;

interface Proxy {
  readonly url: string;
  readonly asked: () => number;
  readonly end: () => void;
}

/** Forwards requests to a host. `change` can alter a piece of a snapshot, or return false to withhold it for now. */
async function proxyOf(
  target: string,
  change: (piece: Buffer) => boolean,
  isRefused = (_url: string): boolean => false,
): Promise<Proxy> {
  let asked = 0;
  const server = createServer((question, reply) => {
    const { method, headers, url = "" } = question;
    if (isRefused(url)) return void question.socket.destroy();
    const onward = ask(`${target}${url}`, { method, headers }, (answer) => {
      const pieces: Buffer[] = [];
      answer.on("data", (piece: Buffer) => pieces.push(piece));
      answer.on("end", () => {
        const body = Buffer.concat(pieces);
        const isPiece = url.startsWith("/.smalti/state/") && body.length > 0;
        if (isPiece) asked++;
        if (isPiece && !change(body)) return void question.socket.destroy();
        reply.writeHead(answer.statusCode ?? 500, answer.headers).end(body);
      });
    });
    onward.on("error", () => question.socket.destroy());
    question.pipe(onward);
  });
  await new Promise<void>((done) => server.listen(0, "127.0.0.1", done));
  const { port } = server.address() as AddressInfo;
  return {
    url: `http://127.0.0.1:${port}`,
    asked: () => asked,
    end: () => {
      server.closeAllConnections();
      server.close();
    },
  };
}

describe("a host that joins late starts from a snapshot of the state", () => {
  let net: Net;
  const admin = (): string[] => ["--sign-with", net.testnet.administratorKey];
  const status = (name: string) => net.host(name).status();
  const lastHeight = async (): Promise<number> => (await status("w0")).height;

  async function endEpoch(epoch: number): Promise<void> {
    await net.must("epoch", "end", ...admin());
    await until(
      async () =>
        (await Promise.all(net.writers.map((one) => one.status()))).every(
          (one) => one.epoch === epoch,
        ),
      30_000,
      `all are in epoch ${epoch}`,
    );
    await until(
      async () => (await Promise.all(net.writers.map(offers))).every(Boolean),
      30_000,
      "a quorum confirmed the state, and all offer it",
    );
  }

  before(async () => {
    net = await startTuned({ writers: 4, readers: 2, logLevel: "info" }, ({ host }) => {
      if (host.name === "w3") return '\n[retain]\nhistory = "epoch"\n';
      return host.role === "reader" ? "\n[sync]\nreplay_max = 0\n" : "";
    });
    await Promise.all(net.readers.map((one) => one.end()));
    for (const text of ["one", "two", "three"]) {
      await publishFiles(net, "demo", { "a.txt": `${text}\n`, [`${text}.txt`]: `${text}\n` });
      await appendVia(net.host("w0"), `message ${text}`);
    }
    await endEpoch(1);
    await publishFiles(net, "demo", { "a.txt": "four\n" });
  });
  after(() => net.stop());

  test("a new reader starts from the snapshot, and fetches the past afterwards", async () => {
    const reader = net.host("r0");
    await reader.start();
    const height = await lastHeight();
    await until(
      async () => (await status("r0")).height === height,
      20_000,
      "it serves the newest height",
    );
    assert.match(reader.log, /beginning with a snapshot of the state/);
    assert.equal(await (await fetch(`${reader.http}/demo/a.txt`)).text(), "four\n");
    await until(() => /kept of the past is here/.test(reader.log), 20_000, "it has the past");
    for (const [i, text] of ["one", "two", "three"].entries())
      assert.equal(
        await (await fetch(`${reader.http}/@${i + 1}/demo/a.txt`)).text(),
        `${text}\n`,
        `height ${i + 1}`,
      );
    const { messages } = await status("r0");
    assert.deepEqual(await readOrder(reader, messages), [
      "message one",
      "message two",
      "message three",
    ]);
    const [mine, theirs] = [await status("r0"), await status("w0")];
    assert.equal(mine.stateDigest, theirs.stateDigest);
  });

  test("a reader leaves a source of corrupt pieces for an honest one", async () => {
    const liar = await proxyOf(net.host("w0").http, (piece) => {
      piece.writeUInt8(piece.readUInt8(piece.length - 1) ^ 1, piece.length - 1);
      return true;
    });
    // The honest source withholds its pieces until the liar was asked.
    const honest = await proxyOf(net.host("w1").http, () => liar.asked() > 0);
    const reader = net.host("r1");
    try {
      const config = join(reader.host.home, "config", "config.toml");
      const from = JSON.stringify([liar.url, honest.url]);
      const text = await readFile(config, "utf8");
      await writeFile(config, text.replace("replay_max = 0", `replay_max = 0\nfrom = ${from}`));
      await reader.start();
      const height = await lastHeight();
      await until(
        async () => (await status("r1")).height === height,
        30_000,
        "it serves the newest height",
      );
      assert.match(reader.log, /beginning with a snapshot of the state/);
      assert.ok(liar.asked() > 0, "the liar was asked");
    } finally {
      liar.end();
      honest.end();
    }
  });

  test("a reader whose source keeps no history starts from the snapshot", async () => {
    const gone = await fetch(
      `${net.host("w3").http}/.smalti/v1/commits?after=0&wait=0&epoch=0&known=1`,
    );
    assert.equal(gone.status, 410, await gone.text());
    const there = await fetch(
      `${net.host("w1").http}/.smalti/v1/commits?after=0&wait=0&epoch=0&known=1`,
    );
    assert.equal(there.status, 200);
    const reader = net.host("r1");
    await reader.end();
    const data = join(reader.host.home, "data");
    await rm(data, { recursive: true });
    const config = join(reader.host.home, "config", "config.toml");
    const text = await readFile(config, "utf8");
    const only = `replay_max = 1000000\nfrom = ${JSON.stringify([net.host("w3").http])}`;
    await writeFile(config, text.replace(/replay_max = 0\nfrom = .*/, only));
    await appendFile(config, '\n[retain]\nhistory = "epoch"\n');
    await reader.start();
    const height = await lastHeight();
    await until(
      async () => (await status("r1")).height === height,
      30_000,
      "it serves the newest height",
    );
    assert.match(reader.log, /beginning with a snapshot of the state/);
  });

  test("a host that is told to keep no history drops it when it restarts", async () => {
    const reader = net.host("r0");
    const oldBatches = `${reader.http}/.smalti/v1/commits?after=0&wait=0&epoch=0&known=1`;
    assert.equal((await fetch(oldBatches)).status, 200);
    await reader.end();
    const { home } = reader.host;
    await appendFile(join(home, "config", "config.toml"), '\n[retain]\nhistory = "epoch"\n');
    await reader.start();
    const isEmpty = async () => (await readdir(join(home, "data", "history"))).length === 0;
    await until(isEmpty, 20_000, "it has removed the old batches");
    assert.equal((await fetch(oldBatches)).status, 410);
  });

  test("a reader that waits for withheld content stops within five seconds", async () => {
    const miser = await proxyOf(
      net.host("w0").http,
      () => true,
      (url) => url.includes("/blobs"),
    );
    const reader = net.host("r1");
    await reader.end();
    await rm(join(reader.host.home, "data"), { recursive: true });
    const config = join(reader.host.home, "config", "config.toml");
    const text = await readFile(config, "utf8");
    await writeFile(config, text.replace(/from = .*/, `from = ["${miser.url}"]`));
    try {
      await reader.start();
      await until(() => /beginning with a snapshot/.test(reader.log), 20_000, "it has the state");
      await sleep(500);
      const toldMs = Date.now();
      assert.equal(await reader.end(), 0);
      assert.ok(Date.now() - toldMs < 5000, `after ${Date.now() - toldMs} ms`);
    } finally {
      miser.end();
    }
  });

  test("the next epoch's snapshot replaces the old one, and is equal at a reader", async () => {
    const pieces = (name: string) => readdir(join(net.host(name).host.home, "data", "snapshots"));
    const before = await pieces("w0");
    await endEpoch(2);
    await until(
      async () => (await pieces("w0")).every((piece) => !before.includes(piece)),
      20_000,
      "the old pieces are gone",
    );
    await until(async () => (await status("r0")).epoch === 2, 20_000, "the reader is in epoch 2");
    // Each host also has pieces with its own history. The two that they share are the list and its only piece.
    const shared = async (): Promise<readonly string[]> => {
      const atWriter = await pieces("w0");
      return (await pieces("r0")).filter((piece) => atWriter.includes(piece));
    };
    await until(
      async () => (await shared()).length >= 2,
      20_000,
      "the reader made the same pieces",
    );
    assert.doesNotMatch(net.host("r0").log, /differs from that of a quorum/);
  });

  test("a writer that lost its data after its first keys were erased signs again", async () => {
    const writer = net.host("w2");
    assert.ok(!(await readdir(join(writer.host.home, "config", "keys"))).includes("block.json"));
    await writer.end();
    await rm(join(writer.host.home, "data"), { recursive: true });
    await writer.start();
    await until(
      async () => {
        const { epoch, isSigning } = await status("w2");
        return epoch === 2 && isSigning === true;
      },
      60_000,
      "it follows to the newest epoch, and signs there",
    );
  });
});
