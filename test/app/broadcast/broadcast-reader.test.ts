// Tier: ci
import assert from "node:assert/strict";
import { appendFile } from "node:fs/promises";
import { createServer, type Server } from "node:http";
import type { AddressInfo } from "node:net";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import {
  appendMessages,
  BroadcastReader,
  type ReaderOptions,
  type VerifiedMessage,
} from "../../../src/app/client/broadcast/index.ts";
import type { Lie, NoHonestServerError } from "../../../src/app/client/verify/index.ts";
import { fromHex } from "../../../src/core/base/index.ts";
import { segmentOf } from "../../../src/core/consensus/index.ts";
import { messageKinds, signAppend } from "../../../src/core/mirror/index.ts";
import { newKey } from "../../../src/io/files/index.ts";
import { startTestNetwork, type TestNetwork } from "../../../testing/network/index.ts";
import { smalti, until } from "../../support/hosts/net.ts";
import { serveFor } from "../../support/http/local-server.ts";

const bytesOf = (texts: readonly string[]): Uint8Array[] => texts.map((text) => Buffer.from(text));
const textOf = ({ bytes }: VerifiedMessage): string => Buffer.from(bytes).toString();

/** Reads `count` messages. */
async function read(reader: BroadcastReader, count: number): Promise<VerifiedMessage[]> {
  const found: VerifiedMessage[] = [];
  for await (const message of reader.messages()) if (found.push(message) === count) break;
  return found;
}

for (const consensus of ["dag", "pbft", "collector"])
  test(`messages are verified, signed and numbered (${consensus})`, async () => {
    const net = await startTestNetwork({ consensus, liars: { r0: "corrupt" } });
    try {
      const { signer } = newKey();
      const { group } = net.trust.network;
      const lengths = segmentOf(messageKinds.application, bytesOf(["signed"]));
      const record = { group, client: signer.publicKey, sequence: 7, ...lengths };
      const { wire } = signAppend(record, signer);
      await appendMessages(net.writers[0] ?? "", bytesOf(["one", "two"]));
      // Every writer orders the same record: it counts once.
      await Promise.all(
        net.writers.map((writer) =>
          fetch(`${writer}/.smalti/v1/log/once`, {
            method: "POST",
            headers: { "content-type": "application/octet-stream" },
            body: wire,
          }),
        ),
      );
      await appendMessages(net.writers[1] ?? "", bytesOf(["three"]));
      const lies: Lie[] = [];
      const servers = [net.host("r0").url, ...net.writers];
      const reader = new BroadcastReader({
        trust: net.trust,
        servers,
        onLie: (lie) => lies.push(lie),
      });
      const found = await read(reader, 4);
      assert.deepEqual(
        found.map((message) => [message.index, textOf(message), message.client]),
        [
          [0, "one", undefined],
          [1, "two", undefined],
          [2, "signed", signer.publicKey],
          [3, "three", undefined],
        ],
      );
      assert.deepEqual([...new Set(lies.map(({ server }) => server))], [net.host("r0").url]);
    } finally {
      await net.close();
    }
  });

describe("a reader goes on where it was", () => {
  let net: TestNetwork;
  let epoch = 0;
  const { signer } = newKey();
  const order: string[] = [];

  before(async () => {
    net = await startTestNetwork({ readers: 0 });
  });
  after(() => net.close());

  const readerFrom = (from: ReaderOptions["from"]): BroadcastReader =>
    new BroadcastReader({
      trust: net.trust,
      servers: net.writers,
      ...(from === undefined ? {} : { from }),
    });

  async function append(...texts: string[]): Promise<void> {
    await appendMessages(net.writers[texts.length % 4] ?? "", bytesOf(texts));
    order.push(...texts);
  }

  /** Submits a numbered record, new or again. */
  async function submit(text: string, sequence: number): Promise<void> {
    const { group } = net.trust.network;
    const lengths = segmentOf(messageKinds.application, bytesOf([text]));
    const { wire } = signAppend({ group, client: signer.publicKey, sequence, ...lengths }, signer);
    const headers = { "content-type": "application/octet-stream" };
    const url = `${net.writers[sequence % 4]}/.smalti/v1/log/once`;
    const answer = await fetch(url, { method: "POST", headers, body: wire });
    assert.equal(answer.status, 200);
    if (!order.includes(text)) order.push(text);
  }

  async function endEpoch(): Promise<void> {
    const by = ["--sign-with", net.administratorKey, "--genesis", net.genesisFile];
    const { code, stderr } = await smalti(["epoch", "end", ...by]);
    assert.equal(code, 0, stderr);
    epoch++;
    const isThere = async (server: string): Promise<boolean> => {
      const said = (await (await fetch(`${server}/.smalti/status.json`)).json()) as {
        epoch: number;
      };
      return said.epoch === epoch && (await fetch(`${server}/.smalti/state`)).ok;
    };
    const areThere = async (): Promise<boolean> =>
      (await Promise.all(net.writers.map(isThere))).every(Boolean);
    await until(areThere, 30_000, `all are in epoch ${epoch}, and offer its state`);
  }

  const textsOf = (messages: readonly VerifiedMessage[]): string[] => messages.map(textOf);

  test("in the middle of a batch, over the end of an epoch, and past repetitions", async () => {
    await append("a", "b", "c");
    await submit("numbered", 3);
    const reader = readerFrom(undefined);
    assert.deepEqual(textsOf(await read(reader, 2)), ["a", "b"]);
    const { position } = reader;
    assert.ok(position !== undefined && position.length < 1000, `${position?.length} bytes`);
    await endEpoch();
    await submit("numbered", 3);
    await append("d");
    for (const one of [reader, readerFrom(position)]) {
      const found = await read(one, 3);
      assert.deepEqual(
        found.map((message) => [message.index, textOf(message)]),
        [
          [2, "c"],
          [3, "numbered"],
          [4, "d"],
        ],
      );
    }
  });

  test("from now on", async () => {
    const reader = readerFrom("now");
    const next = read(reader, 1);
    await until(() => reader.next === order.length, 20_000, "it has read up to the present");
    await append("new");
    assert.deepEqual(textsOf(await next), ["new"]);
  });

  test("with a certified state, once the history before it was dropped", async (t) => {
    const earlier = readerFrom(order.length - 1);
    await read(earlier, 1);
    for (const host of net.hosts) {
      await host.stop();
      await appendFile(join(host.home, "config", "config.toml"), '\n[retain]\nhistory = "epoch"\n');
    }
    await Promise.all(net.hosts.map((host) => host.start()));
    await endEpoch();
    const first = order.length;
    // A host drops older epochs when it starts, and the last one once it offers the next snapshot.
    const isGone = (server: string): Promise<boolean> =>
      read(new BroadcastReader({ trust: net.trust, servers: [server] }), 1).then(
        () => false,
        (error: Error) => error.message.includes(`start at message ${first} or later`),
      );
    const areGone = async (): Promise<boolean> =>
      (await Promise.all(net.writers.map(isGone))).every(Boolean);
    await until(areGone, 30_000, "all dropped the first epochs");
    await assert.rejects(read(readerFrom(0), 1), {
      code: "HISTORY_GONE",
      message: new RegExp(`start at message ${first} or later`),
    });
    await submit("numbered", 3);
    await append("e", "f");
    const broken = await serveFor(t, (_, response) => void response.writeHead(500).end());
    const servers = [broken, ...net.writers.slice(1)];
    const besideBroken = new BroadcastReader({ trust: net.trust, servers, from: first });
    for (const reader of [readerFrom(first), besideBroken, readerFrom(earlier.position), earlier]) {
      const found = await read(reader, 2);
      assert.deepEqual(
        found.map((message) => [message.index, textOf(message)]),
        [
          [first, "e"],
          [first + 1, "f"],
        ],
      );
    }
  });
});

describe("servers that withhold messages", () => {
  const servers: Server[] = [];
  after(() => {
    for (const server of servers) {
      server.closeAllConnections();
      server.close();
    }
  });
  async function serve(answer: Parameters<typeof createServer>[1]): Promise<string> {
    const server = createServer(answer);
    servers.push(server);
    await new Promise<void>((done) => server.listen(0, "127.0.0.1", done));
    return `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  }

  test("one hangs, one has no new commits, one refuses, one trickles: a fifth is asked", async () => {
    const net = await startTestNetwork({ writers: 1, readers: 0 });
    try {
      const [honest = ""] = net.writers;
      const empty = await fetch(`${honest}/.smalti/v1/commits?after=999999&size=999999999999999`);
      const nothing = Buffer.from(await empty.arrayBuffer());
      const liars = [
        await serve(() => undefined),
        await serve((_, answer) => void answer.end(nothing)),
        await serve((_, answer) => void answer.writeHead(500).end()),
        await serve((_, answer) => void answer.writeHead(200).write("x")),
      ];
      await appendMessages(honest, bytesOf(["here"]));
      const reader = new BroadcastReader({ trust: net.trust, servers: [...liars, honest] });
      assert.deepEqual((await read(reader, 1)).map(textOf), ["here"]);
      await appendMessages(honest, bytesOf(["there"]));
      assert.deepEqual((await read(reader, 1)).map(textOf), ["there"]);
    } finally {
      await net.close();
    }
  });

  test("three that lag wait for new commits: a fourth has some", { timeout: 15_000 }, async () => {
    const net = await startTestNetwork({ writers: 1, readers: 0 });
    try {
      const [honest = ""] = net.writers;
      const empty = await fetch(`${honest}/.smalti/v1/commits?after=999999&size=999999999999999`);
      const nothing = Buffer.from(await empty.arrayBuffer());
      const lagging = (url = ""): number => 1000 * Number(/wait=(\d+)/.exec(url)?.[1] ?? 0);
      const late = await Promise.all(
        [1, 2, 3].map(() =>
          serve((request, answer) => {
            setTimeout(() => answer.end(nothing), lagging(request.url)).unref();
          }),
        ),
      );
      await appendMessages(honest, bytesOf(["here"]));
      const reader = new BroadcastReader({ trust: net.trust, servers: [...late, honest] });
      assert.deepEqual((await read(reader, 1)).map(textOf), ["here"]);
    } finally {
      await net.close();
    }
  });

  test("a server that is down for long does not end a reader that waits for new commits", async () => {
    const net = await startTestNetwork({ writers: 1, readers: 0 });
    let onRetried: () => void = () => undefined;
    const retried = new Promise<void>((resolve) => {
      onRetried = resolve;
    });
    let asked = 0;
    const down = await serve((_, answer) => {
      // It is asked again every second, and all servers may fail for ten.
      if (++asked === 14) onRetried();
      answer.writeHead(500).end();
    });
    try {
      const [honest = ""] = net.writers;
      await appendMessages(honest, bytesOf(["one"]));
      const reader = new BroadcastReader({ trust: net.trust, servers: [honest, down] });
      await read(reader, 1);
      const next = read(reader, 1);
      await Promise.race([retried, next]);
      await appendMessages(honest, bytesOf(["two"]));
      assert.deepEqual((await next).map(textOf), ["two"]);
    } finally {
      await net.close();
    }
  });

  test("only liars are left: the error names them", async () => {
    const net = await startTestNetwork({ writers: 1, readers: 1, liars: { r0: "corrupt" } });
    try {
      await appendMessages(net.writers[0] ?? "", bytesOf(["one"]));
      const servers = [net.host("r0").url];
      const refused = read(new BroadcastReader({ trust: net.trust, servers }), 1);
      await assert.rejects(refused, (error: NoHonestServerError) => {
        assert.equal(error.code, "VERIFICATION_FAILED");
        assert.deepEqual(
          error.lies.map(({ server }) => server),
          servers,
        );
        return true;
      });
    } finally {
      await net.close();
    }
  });

  test("no server is left: the reader says why, and can be read again", async () => {
    const refusing = await serve((_, answer) => void answer.writeHead(500).end("{}"));
    const net = await startTestNetwork({ writers: 1, readers: 0 });
    try {
      const reader = new BroadcastReader({ trust: net.trust, servers: [refusing] });
      for (let i = 0; i < 2; i++) await assert.rejects(read(reader, 1), { code: "NO_SERVER" });
    } finally {
      await net.close();
    }
  });
});

test("a position of another network, or none, is refused", async () => {
  const net = await startTestNetwork({ writers: 1, readers: 0 });
  try {
    const options = { trust: net.trust, servers: net.writers };
    await appendMessages(net.writers[0] ?? "", bytesOf(["x"]));
    const reader = new BroadcastReader(options);
    await read(reader, 1);
    const position = Uint8Array.from(reader.position ?? []);
    const { group } = net.trust.network;
    const at = Buffer.from(position).indexOf(Buffer.from(fromHex(group)));
    assert.ok(at > 0);
    position[at] = (position[at] ?? 0) ^ 1;
    for (const from of [position, new Uint8Array(3)])
      assert.throws(() => new BroadcastReader({ ...options, from }), {
        code: "MALFORMED_POSITION",
      });
  } finally {
    await net.close();
  }
});
