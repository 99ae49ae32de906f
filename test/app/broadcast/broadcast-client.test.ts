// Tier: ci
import assert from "node:assert/strict";
import { createServer, type ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";
import { buffer } from "node:stream/consumers";
import { after, afterEach, before, describe, type TestContext, test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { Appender, appendMessages, tailMessages } from "../../../src/app/client/broadcast/index.ts";
import { numbersPerMs, readAppend } from "../../../src/core/mirror/index.ts";
import { newKey } from "../../../src/io/files/index.ts";
import { startTestNetwork, type TestNetwork } from "../../../testing/network/index.ts";
import { type Answers, JsonServers, Refusal } from "../../support/http/json-servers.ts";
import { passOn, serveFor } from "../../support/http/local-server.ts";
import { castOf } from "../../support/mirror/evidence-cast.ts";

const { network, verifier, signer } = castOf();
const servers = new JsonServers();
afterEach(() => servers.close());

describe("an appender with one lying writer of four", () => {
  const once = "/.smalti/v1/log/once";
  const client = signer("client");

  /** Appends two messages, through the liar first. Returns the indices that the client was told, and the real order. */
  async function append(
    lie: (path: string, order: readonly string[]) => unknown,
  ): Promise<{ readonly told: readonly number[]; readonly order: readonly string[] }> {
    const order: string[] = [];
    const records = new Map<string, string>();
    const honest: Answers = ({ url, body }) => {
      if (!url.startsWith(once)) return {};
      const [location = ""] = url.split("?");
      const read = readAppend(body, network.group, verifier);
      const path = read.ok ? `${once}/${client.publicKey}/${read.value.record.sequence}` : location;
      if (read.ok && !order.includes(path)) {
        order.push(path);
        records.set(path, read.value.id);
      }
      const index = order.indexOf(path);
      return index < 0 ? undefined : { index, count: 1, record: records.get(path) };
    };
    const liar: Answers = ({ url }) => (url.startsWith(once) ? lie(url, order) : {});
    const writers = await Promise.all(
      [liar, honest, honest, honest].map((one) => servers.serve(one)),
    );
    const appender = new Appender({ writers, group: network.group, signer: client, sequence: 0 });
    const places = await appender.append([Buffer.alloc(40_000), Buffer.alloc(40_000)]);
    return { told: places.map(({ index }) => index), order };
  }
  const both = {
    told: [0, 1],
    order: [0, 1].map((sequence) => `${once}/${client.publicKey}/${sequence}`),
  };

  test("a refusal by the liar alone is not final", async () => {
    assert.deepEqual(await append(() => new Refusal("OLD_SEQUENCE")), both);
  });

  test("a false acknowledgement by the liar loses no message", async () => {
    assert.deepEqual(await append(() => ({ index: 0, count: 1 })), both);
  });

  test("a call that failed goes on under its numbers, and equal messages later are new", async () => {
    const taken = new Map<number, string>();
    let isRefusing = true;
    const writer = await servers.serve(({ url, body }) => {
      const read = readAppend(body, network.group, verifier);
      if (!read.ok) return url.startsWith(once) ? undefined : {};
      const { sequence, data } = read.value.record;
      if (isRefusing && data.length === 40_001) return new Refusal("WRONG_GROUP");
      if (!taken.has(sequence)) taken.set(sequence, read.value.id);
      return { index: sequence, count: 1, record: taken.get(sequence) };
    });
    const appender = new Appender({
      writers: [writer],
      group: network.group,
      signer: client,
      sequence: 0,
    });
    const call = [Buffer.alloc(40_000), Buffer.alloc(40_001), Buffer.alloc(40_000)];
    const indexes = async (
      messages: readonly Uint8Array[],
      options?: { readonly repeats: unknown },
    ): Promise<number[]> => (await appender.append(messages, options)).map(({ index }) => index);
    const failure: unknown = await appender.append(call).catch((error: unknown) => error);
    assert.equal((failure as { code?: string }).code, "WRONG_GROUP");
    assert.equal(appender.sequence, 1);
    isRefusing = false;
    assert.deepEqual(await indexes([Buffer.from("other")]), [2]);
    assert.deepEqual(await indexes(call, { repeats: failure }), [0, 1, 3]);
    assert.deepEqual(await indexes(call), [4, 5, 6]);
    isRefusing = true;
    await assert.rejects(appender.append(call), { code: "WRONG_GROUP" });
    isRefusing = false;
    assert.deepEqual(await indexes(call), [7, 8, 9], "the next call repeats it by itself");
    assert.equal(appender.sequence, 10);
  });

  test("a refusal by more writers than may lie is final", async () => {
    const writers = await Promise.all(
      [1, 2, 3, 4].map(() =>
        servers.serve(({ url }) => url === once && new Refusal("OLD_SEQUENCE")),
      ),
    );
    const appender = new Appender({ writers, group: network.group, signer: client });
    await assert.rejects(appender.append([Buffer.from("m")]), { code: "OLD_SEQUENCE" });
  });
});

test("an appender asks for confirmations before the writer responds, once per writer", async () => {
  const requests: string[] = [];
  const held: ServerResponse[] = [];
  let record: string | undefined;
  // No host responds until all four have their request.
  const hosts = [1, 2, 3, 4].map(() =>
    createServer(async (request, response) => {
      if (request.url?.includes("/log/once") !== true) return void response.end("{}");
      const read = readAppend(await buffer(request), network.group, verifier);
      if (read.ok) record = read.value.id;
      requests.push(request.method ?? "");
      if (held.push(response) < 4) return;
      for (const one of held.splice(0)) one.end(JSON.stringify({ index: 3, count: 1, record }));
    }).listen(0, "127.0.0.1"),
  );
  try {
    await Promise.all(hosts.map((host) => new Promise((done) => host.once("listening", done))));
    const writers = hosts.map((host) => `http://127.0.0.1:${(host.address() as AddressInfo).port}`);
    const appender = new Appender({ writers, group: network.group, signer: signer("client") });
    assert.deepEqual(await appender.append([Buffer.from("m")]), [{ index: 3, count: 1 }]);
    assert.deepEqual(requests.sort(), ["GET", "GET", "GET", "POST"]);
  } finally {
    for (const host of hosts) host.close().closeAllConnections();
  }
});

// Released readers skip chained records, so both the application and a writer must opt in.
for (const [pipelined, mayChain] of [
  [true, false],
  [undefined, true],
  [true, true],
] as const)
  test(`chained records with pipelined: ${pipelined}, and a writer's offer: ${mayChain}`, async (t) => {
    const chained: boolean[] = [];
    const writer = await serveFor(t, async (request, response) => {
      const read = readAppend(await buffer(request), network.group, verifier);
      if (read.ok) chained.push(read.value.record.isChained === true);
      const record = read.ok ? read.value.id : undefined;
      response.end(JSON.stringify({ index: 3, count: 1, record, ...(mayChain && { mayChain }) }));
    });
    const options = { writers: [writer], group: network.group, signer: signer("c") };
    const appender = new Appender({ ...options, ...(pipelined && { pipelined }) });
    await Promise.all([1, 2, 3].map(() => appender.append([Buffer.from("m")])));
    assert.equal(chained.length, 3);
    assert.equal(chained.includes(true), pipelined === true && mayChain);
  });

test("a pipelined call that failed is resumed under the numbers of all its batches", async (t) => {
  const taken = new Map<number, string>();
  const sent = new Map<number, Set<number>>();
  let isRefusing = true;
  const writer = await serveFor(t, async (request, response) => {
    const read = readAppend(await buffer(request), network.group, verifier);
    if (!read.ok) return void response.end("{}");
    const { sequence, data } = read.value.record;
    const nth = data.length - 40_000;
    sent.set(nth, (sent.get(nth) ?? new Set()).add(sequence));
    // The network orders every batch, but this writer denies it of the second.
    if (!taken.has(sequence)) taken.set(sequence, read.value.id);
    if (isRefusing && nth === 1) {
      while (sent.size < 4) await setImmediate();
      return void response.writeHead(400).end(JSON.stringify({ code: "WRONG_GROUP" }));
    }
    response.end(
      JSON.stringify({ index: nth, count: 1, record: taken.get(sequence), mayChain: true }),
    );
  });
  const appender = new Appender({
    writers: [writer],
    group: network.group,
    signer: signer("c"),
    pipelined: true,
  });
  const call = [0, 1, 2, 3].map((nth) => Buffer.alloc(40_000 + nth));
  await assert.rejects(appender.append(call), { code: "WRONG_GROUP" });
  isRefusing = false;
  assert.equal((await appender.append(call)).length, 4);
  assert.equal(taken.size, 4);
});

test("a pipelined call whose numbers are forgotten succeeds when it is repeated once", async (t) => {
  let [isForgetting, forgottenMax] = [false, 0];
  const writer = await serveFor(t, async (request, response) => {
    const read = readAppend(await buffer(request), network.group, verifier);
    if (!read.ok) return void response.end("{}");
    const { sequence } = read.value.record;
    if (isForgetting) forgottenMax = Math.max(forgottenMax, sequence + 2);
    if (sequence <= forgottenMax)
      return void response.writeHead(400).end(JSON.stringify({ code: "OLD_SEQUENCE" }));
    response.end(JSON.stringify({ index: 0, count: 1, record: read.value.id, mayChain: true }));
  });
  const appender = new Appender({
    writers: [writer],
    group: network.group,
    signer: signer("c"),
    pipelined: true,
  });
  await appender.append([Buffer.from("opens the window")]);
  const call = [0, 1, 2].map((nth) => Buffer.alloc(40_000 + nth));
  isForgetting = true;
  await assert.rejects(appender.append(call), { code: "OLD_SEQUENCE" });
  isForgetting = false;
  // New numbers come from the clock.
  while (Date.now() * numbersPerMs <= forgottenMax) await setImmediate();
  assert.equal((await appender.append(call)).length, 3);
});

test("an unordered call that is repeated at once is sent while hosts remember its number", async (t) => {
  const numbers = new Set<number>();
  const attempts: { readonly sequence: number; readonly later: number }[] = [];
  let onWindowFull = (): void => undefined;
  const windowFull = new Promise<void>((resolve) => (onWindowFull = resolve));
  const writer = await serveFor(t, async (request, response) => {
    const read = readAppend(await buffer(request), network.group, verifier);
    if (!read.ok) return void response.end("{}");
    const { sequence, data } = read.value.record;
    if (numbers.add(sequence).size === 48) onWindowFull();
    if (Buffer.from(data).toString() === "0") {
      await windowFull;
      if (attempts.push({ sequence, later: numbers.size - 1 }) === 1)
        return void response.writeHead(400).end(JSON.stringify({ code: "BAD_LENGTHS" }));
    }
    response.end(JSON.stringify({ index: 3, count: 1, record: read.value.id }));
  });
  const options = { writers: [writer], group: network.group, signer: signer("client") };
  const appender = new Appender({ ...options, ordered: false });
  await Promise.all(
    Array.from({ length: 120 }, (_, i) => [Buffer.from(`${i}`)]).map((messages) =>
      appender.append(messages).catch((repeats: unknown) => appender.append(messages, { repeats })),
    ),
  );
  const first = { sequence: Math.min(...numbers), later: 47 };
  assert.deepEqual(attempts, [first, first]);
});

test("unordered calls avoid a writer that responds just before the timeout", async (t) => {
  const now = performance.now.bind(performance);
  let lateResponses = 0;
  t.mock.method(performance, "now", () => now() + 9000 * lateResponses);
  const writers = [true, false].map((isLate) =>
    serveFor(t, async (request, response) => {
      const read = readAppend(await buffer(request), network.group, verifier);
      if (read.ok && isLate) lateResponses++;
      response.end(JSON.stringify(read.ok ? { index: 3, count: 1, record: read.value.id } : {}));
    }),
  );
  const options = { group: network.group, signer: signer("client"), ordered: false };
  const appender = new Appender({ ...options, writers: await Promise.all(writers) });
  for (let i = 0; i < 6; i++) await appender.append([Buffer.from("m")]);
  assert.equal(lateResponses, 1);
});

describe("an appender and real hosts", () => {
  let net: TestNetwork;
  before(async () => {
    net = await startTestNetwork({ readers: 0 });
  });
  after(() => net.close());

  type Options = Partial<ConstructorParameters<typeof Appender>[0]>;
  const appenderOf = (options: Options = {}): Appender => {
    const { group } = net.trust.network;
    return new Appender({ writers: net.writers, group, signer: newKey().signer, ...options });
  };

  /** Returns the message at an index. */
  async function messageAt(index: number): Promise<string> {
    for await (const { bytes } of tailMessages(net.writers[0] ?? "", index))
      return Buffer.from(bytes).toString();
    return "";
  }

  /** Appends a text. Returns what is at the acknowledged position. */
  async function appended(appender: Appender, text: string): Promise<string> {
    const [place] = await appender.append([Buffer.from(text)]);
    return messageAt(place?.index ?? -1);
  }

  test("overlapping calls keep their messages, in the order of the calls", async () => {
    const appender = appenderOf();
    const long = Array.from({ length: 5 }, () => Buffer.alloc(40_000));
    const first = appender.append(long);
    const texts = ["A", "B", "C", "D", "E"];
    const places = await Promise.all(texts.map((text) => appender.append([Buffer.from(text)])));
    const indexes = places.map(([place]) => place?.index ?? -1);
    assert.deepEqual(await Promise.all(indexes.map(messageAt)), texts);
    const last = (await first).at(-1)?.index ?? 0;
    assert.deepEqual(
      indexes,
      texts.map((_, i) => last + 1 + i),
    );
  });

  /**
   * Appends 30 overlapping calls through proxies, and checks their order. `relay` handles each chained record, which it
   * gets with its number among them. Returns the number of all records that were sent.
   */
  async function appendPipelined(
    t: TestContext,
    relay: (nth: number, forward: (query?: string) => Promise<Response>) => Promise<Response>,
  ): Promise<number> {
    let [posts, chainedPosts] = [0, 0];
    const proxies = net.writers.map((writer) =>
      serveFor(t, async (request, response) => {
        if (request.method === "POST") posts++;
        if (request.method !== "POST" || request.url?.includes("?wait") !== true)
          return passOn(request, response, writer);
        const headers = { "content-type": "application/octet-stream" };
        const how = { method: "POST", headers, body: await buffer(request) };
        const reply = await relay(++chainedPosts, (query = "?wait=30") =>
          fetch(`${writer}/.smalti/v1/log/once${query}`, how),
        );
        response.writeHead(reply.status).end(await reply.text());
      }),
    );
    const appender = appenderOf({ writers: await Promise.all(proxies), pipelined: true });
    const texts = Array.from({ length: 30 }, (_, i) => `pipelined ${i}`);
    const places = await Promise.all(texts.map((text) => appender.append([Buffer.from(text)])));
    const indexes = places.map(([place]) => place?.index ?? -1);
    assert.deepEqual(
      indexes,
      texts.map((_, i) => (indexes[0] ?? 0) + i),
    );
    assert.deepEqual(await Promise.all(indexes.map(messageAt)), texts);
    assert.ok(chainedPosts > 20, `${chainedPosts} chained records`);
    return posts;
  }

  test("ordered calls are in flight together, and a writer restores their order", async (t) => {
    let onOvertaken = (): void => undefined;
    const overtaken = new Promise<void>((resolve) => (onOvertaken = resolve));
    const posts = await appendPipelined(t, async (nth, forward) => {
      if (nth === 7) onOvertaken();
      if (nth === 1) await overtaken;
      return forward();
    });
    assert.equal(posts, 30);
  });

  test("a writer that drops a chained batch or its response cannot reorder or repeat calls", async (t) => {
    const failure = (): Response => new Response("{}", { status: 503 });
    await appendPipelined(t, async (nth, forward) => {
      if (nth === 3) return failure();
      const reply = await forward(nth < 8 ? "" : undefined);
      return nth === 20 ? failure() : reply;
    });
  });

  test("unordered calls go to all writers at once, and a delayed one stays within the window", async (t) => {
    // The first batch is held back until every other batch of the window is acknowledged.
    let release = (): void => undefined;
    const released = new Promise<void>((resolve) => (release = resolve));
    const submitted = net.writers.map(() => 0);
    const total = () => submitted.reduce((sum, count) => sum + count);
    const gates = net.writers.map((writer, i) =>
      serveFor(t, async (request, response) => {
        if (request.method === "POST") submitted[i] = (submitted[i] ?? 0) + 1;
        if (request.method === "POST" && total() === 1) await released;
        passOn(request, response, writer);
      }),
    );
    const appender = appenderOf({ writers: await Promise.all(gates), ordered: false });
    const texts = Array.from({ length: 150 }, (_, i) => `unordered ${i}`);
    let acknowledged = 0;
    const places = texts.map(async (text) => {
      const [place] = await appender.append([Buffer.from(text)]);
      if (++acknowledged === 47) setTimeout(release, 100);
      return place?.index ?? -1;
    });
    await released;
    assert.ok(total() < 60, `${total()} batches passed the delayed one`);
    const indexes = await Promise.all(places);
    assert.equal(Math.max(...indexes) - Math.min(...indexes), texts.length - 1);
    assert.deepEqual(await Promise.all(indexes.map(messageAt)), texts);
    for (const count of submitted) assert.ok(count >= 12, `a writer got ${count} batches`);
    assert.throws(() => appenderOf({ ordered: false, sequence: 1 }), { code: "USAGE" });
  });

  test("a host holds a request for a position until the record is ordered", async () => {
    const { signer } = newKey();
    const url = `${net.writers[3]}/.smalti/v1/log/once/${signer.publicKey}/7`;
    const held = fetch(`${url}?wait=30`);
    assert.equal((await fetch(url)).status, 404);
    const [position] = await appenderOf({ signer, sequence: 7 }).append([Buffer.from("m")]);
    assert.equal(((await (await held).json()) as { index: number }).index, position?.index);
  });

  test("a key that was used before goes on after its last number", async () => {
    const { signer } = newKey();
    for (const text of ["first run", "second run"])
      assert.equal(await appended(appenderOf({ signer }), text), text);
  });

  test("a number with other messages is refused, and the same messages are acknowledged again", async () => {
    const { signer } = newKey();
    const at = async (text: string) =>
      appenderOf({ signer, sequence: 5 }).append([Buffer.from(text)]);
    const first = await at("five");
    assert.deepEqual(await at("five"), first);
    await assert.rejects(at("not five"), { code: "SEQUENCE_USED" });
  });

  test("hosts that do not name the record are believed for the messages that they show", async () => {
    const servers = await Promise.all(net.writers.map(withoutRecords));
    try {
      const { signer } = newKey();
      const writers = servers.map(({ url }) => url);
      assert.equal(await appended(appenderOf({ signer, writers, sequence: 0 }), "old"), "old");
      const again = appenderOf({ signer, writers, sequence: 0 });
      await assert.rejects(again.append([Buffer.from("new")]), { code: "SEQUENCE_USED" });
    } finally {
      for (const { close } of servers) close();
    }
  });

  test("a message that is too long is refused before any other is sent", async () => {
    const ordered = async (): Promise<number> => {
      const answer = await fetch(`${net.writers[0]}/.smalti/status.json`);
      return ((await answer.json()) as { messages: number }).messages;
    };
    const before = await ordered();
    const long = [Buffer.from("short"), Buffer.alloc(65_537)];
    const refused = { code: "MESSAGE_TOO_LONG", message: /message 2 of 2 has 65537 bytes/ };
    await assert.rejects(appendMessages(net.writers[0] ?? "", long), refused);
    await assert.rejects(appenderOf().append(long), refused);
    assert.equal(await ordered(), before);
    await appendMessages(net.writers[0] ?? "", [Buffer.alloc(65_536)]);
    await appenderOf().append([Buffer.alloc(65_280)]);
    await assert.rejects(appenderOf().append([Buffer.alloc(65_281)]), { code: "MESSAGE_TOO_LONG" });
    for (const wrong of [["text"], [5], Buffer.from("ab"), "text"] as never[]) {
      await assert.rejects(appendMessages(net.writers[0] ?? "", wrong), { code: "NOT_BYTES" });
      await assert.rejects(appenderOf().append(wrong), { code: "NOT_BYTES" });
    }
  });
});

/** Opens a proxy before a host that answers like one of release 0.2: without the record of a number. */
async function withoutRecords(host: string): Promise<{ readonly url: string; close(): void }> {
  const server = createServer(async (request, response) => {
    const pieces: Buffer[] = [];
    for await (const piece of request) pieces.push(piece as Buffer);
    const isPost = request.method === "POST";
    const headers = { "content-type": "application/octet-stream" };
    const how = isPost ? { method: "POST", headers, body: Buffer.concat(pieces) } : {};
    const answer = await fetch(`${host}${request.url}`, how);
    response.statusCode = answer.status;
    if (request.url?.includes("/log/once") === true) {
      const { record: _, ...said } = (await answer.json()) as Record<string, unknown>;
      return void response.end(JSON.stringify(said));
    }
    for await (const piece of answer.body ?? []) response.write(piece);
    response.end();
  });
  await new Promise<void>((done) => server.listen(0, "127.0.0.1", done));
  return {
    url: `http://127.0.0.1:${(server.address() as AddressInfo).port}`,
    close: () => {
      server.closeAllConnections();
      server.close();
    },
  };
}
