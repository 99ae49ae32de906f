// Tier: quick
import assert from "node:assert/strict";
import { type AddressInfo, createServer } from "node:net";
import { describe, mock, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { Scheduler, SimNetwork } from "../../../sim/index.ts";
import { freePorts } from "../../../src/app/host/setup/ports.ts";
import { Author, Prng, type PublicKey } from "../../../src/core/base/index.ts";
import { openLinks } from "../../../src/io/transport/index.ts";
import { newKeyPair } from "../../support/key-pair.ts";

/** The events and frames that one end received, in order. */
type Heard = string[];

/** Two writers with a link between them. */
interface Pair {
  readonly heard: readonly [Heard, Heard];
  send(from: 0 | 1, frame: Uint8Array): void;
  /** Sends on the previous session of the link. */
  sendOld(from: 0 | 1, frame: Uint8Array): void;
  /** Writer 0 closes the link and refuses the other for `ms` milliseconds. */
  ban(ms: number): void;
  /** Lets time pass until `isSo` holds. */
  until(isSo: () => boolean): Promise<void>;
  close(): Promise<void>;
}

const textOf = (frame: Uint8Array): string =>
  frame.length < 100 ? Buffer.from(frame).toString() : `${frame.length} bytes`;

function identityOf(): { readonly publicKey: PublicKey; readonly seed: Uint8Array } {
  const { x = "", d = "" } = newKeyPair().privateKey.export({ format: "jwk" });
  const publicKey = Buffer.from(x, "base64url").toString("hex") as PublicKey;
  return { publicKey, seed: Buffer.from(d, "base64url") };
}

interface RealPair extends Pair {
  /** Makes writer 1 stop or resume reading. */
  setReading(isReading: boolean): void;
  /** Resolves once the link has taken all that writer 0 sent. */
  whenSent(): Promise<void>;
}

async function realPair(bytesMax?: readonly [number, number]): Promise<RealPair> {
  let queuedBytes = 0;
  const heard: [Heard, Heard] = [[], []];
  const sessions: [number, number] = [0, 0];
  const identities = [identityOf(), identityOf()] as const;
  const [first = 0, second = 0] = await freePorts(2);
  const ports = [first, second] as const;
  const open = (self: 0 | 1): ReturnType<typeof openLinks> => {
    const other = self === 0 ? 1 : 0;
    return openLinks({
      identity: identities[self],
      release: `1.0.${self}`,
      bytesMax: bytesMax?.[self],
      self: Author(self),
      listen: { host: "127.0.0.1", port: ports[self] },
      peers: [
        {
          author: Author(other),
          nodeKey: identities[other].publicKey,
          address: `127.0.0.1:${ports[other]}`,
        },
      ],
      events: {
        up: (_, session, release) => {
          sessions[self] = session;
          assert.equal(release, `1.0.${other}`);
          heard[self].push("up");
        },
        down: () => void heard[self].push("down"),
        frame: (_, frame) => {
          heard[self].push(textOf(frame));
          return queuedBytes;
        },
        refused: () => void heard[self].push("refused"),
      },
    });
  };
  const links = [await open(0), await open(1)] as const;
  return {
    heard,
    send: (from, frame) =>
      links[from].send({ peer: Author(from === 0 ? 1 : 0), session: sessions[from] }, frame),
    sendOld: (from, frame) =>
      links[from].send({ peer: Author(from === 0 ? 1 : 0), session: sessions[from] - 1 }, frame),
    setReading: (isReading) => {
      queuedBytes = isReading ? 0 : Number.POSITIVE_INFINITY;
      if (isReading) links[1].drained(Author(0));
    },
    whenSent: () => links[0].whenSent({ peer: Author(1), session: sessions[0] }),
    ban: (ms) => links[0].ban(Author(1), ms, "a test"),
    until: async (isSo) => {
      for (let i = 0; i < 400 && !isSo(); i++) await sleep(25);
      assert.ok(isSo(), JSON.stringify(heard));
    },
    close: async () => {
      for (const each of links) await each.close();
    },
  };
}

async function simulatedPair(): Promise<Pair> {
  const heard: [Heard, Heard] = [[], []];
  const sessions: [number, number] = [0, 0];
  const scheduler = new Scheduler();
  const network = new SimNetwork(scheduler, new Prng(5));
  for (const self of [0, 1] as const)
    network.attach({
      id: `w${self}`,
      author: Author(self),
      up: (_, session) => {
        sessions[self] = session;
        heard[self].push("up");
      },
      down: () => void heard[self].push("down"),
      frame: (_, frame) => void heard[self].push(textOf(frame)),
    });
  const carry = (from: 0 | 1, frame: Uint8Array, session: number): void =>
    network.send(`w${from}`, Author(from === 0 ? 1 : 0), {
      frame,
      isFromTwin: false,
      extraMs: 0,
      session,
    });
  return {
    heard,
    send: (from, frame) => carry(from, frame, sessions[from]),
    sendOld: (from, frame) => carry(from, frame, sessions[from] - 1),
    ban: (ms) => network.ban("w0", Author(1), ms),
    until: async (isSo) => {
      await scheduler.run(scheduler.nowMs + 10_000, () => !isSo());
      assert.ok(isSo(), JSON.stringify(heard));
    },
    close: async () => undefined,
  };
}

for (const [kind, make] of Object.entries({ real: realPair, simulated: simulatedPair })) {
  describe(`${kind} links`, () => {
    test("both ends report the link, and frames arrive whole and in order", async () => {
      const pair = await make();
      try {
        const [one, two] = pair.heard;
        await pair.until(() => one.length > 0 && two.length > 0);
        for (let i = 0; i < 50; i++) {
          pair.send(0, Buffer.from(`to two ${i}`));
          pair.send(1, Buffer.from(`to one ${i}`));
        }
        pair.send(0, Buffer.alloc(3_000_000));
        pair.send(0, Buffer.from("last"));
        await pair.until(() => two.includes("last") && one.length === 51);
        const numbers = Array.from({ length: 50 }, (_, i) => i);
        assert.deepEqual(one, ["up", ...numbers.map((i) => `to one ${i}`)]);
        const large = ["3000000 bytes", "last"];
        assert.deepEqual(two, ["up", ...numbers.map((i) => `to two ${i}`), ...large]);
      } finally {
        await pair.close();
      }
    });

    test("both ends report a broken link, lose its frames, and reconnect", async () => {
      const pair = await make();
      try {
        const [one, two] = pair.heard;
        await pair.until(() => one.length > 0 && two.length > 0);
        pair.send(1, Buffer.from("before"));
        pair.ban(300);
        pair.send(0, Buffer.from("nobody listens"));
        const isBack = (heard: Heard): boolean => heard.lastIndexOf("up") > heard.indexOf("down");
        await pair.until(() => one.includes("down") && isBack(one) && isBack(two));
        pair.sendOld(0, Buffer.from("meant for the link before"));
        pair.send(0, Buffer.from("after"));
        await pair.until(() => two.includes("after"));
        for (const heard of pair.heard)
          assert.deepEqual(
            heard.filter((what) => what === "up" || what === "down"),
            ["up", "down", "up"],
          );
        assert.deepEqual(two.slice(two.lastIndexOf("up")), ["up", "after"]);
        assert.ok(!one.slice(one.lastIndexOf("up")).includes("before"));
        assert.ok(!two.includes("nobody listens"));
      } finally {
        await pair.close();
      }
    });
  });
}

for (const ending of ["reads again", "is banned"])
  test(`a sender waits for a peer that does not read, until it ${ending}`, async () => {
    const pair = await realPair();
    try {
      const [one, two] = pair.heard;
      await pair.until(() => one.length > 0 && two.length > 0);
      pair.setReading(false);
      pair.send(0, Buffer.from("first"));
      // More than the buffers of the system hold.
      for (let i = 0; i < 8; i++) pair.send(0, Buffer.alloc(3_000_000));
      let isSent = false;
      const sent = pair.whenSent().then(() => {
        isSent = true;
      });
      await pair.until(() => two.includes("first"));
      pair.send(1, Buffer.from("reply"));
      await pair.until(() => one.includes("reply"));
      assert.equal(isSent, false);
      if (ending === "is banned") pair.ban(60_000);
      else pair.setReading(true);
      await sent;
    } finally {
      await pair.close();
    }
  });

for (const [limited, bytesMax] of [
  ["sender", [2000, 9000]],
  ["recipient", [9000, 2000]],
] as const)
  test(`a link closes at a frame beyond the ${limited}'s limit`, async () => {
    const pair = await realPair(bytesMax);
    try {
      const [one, two] = pair.heard;
      await pair.until(() => one.length > 0 && two.length > 0);
      pair.send(0, Buffer.alloc(1900));
      await pair.until(() => two.length === 2);
      pair.send(0, Buffer.alloc(2100));
      await pair.until(() => two.length > 2);
      assert.equal(two[2], "down");
    } finally {
      await pair.close();
    }
  });

test("each frame that waits to be sent counts with its overhead", async () => {
  const pair = await realPair([100_000, 100_000]);
  try {
    const [one, two] = pair.heard;
    await pair.until(() => one.length > 0 && two.length > 0);
    for (const total of [150, 300]) {
      for (let i = 0; i < 150; i++) pair.send(0, Buffer.from("x"));
      await pair.until(() => two.length === 1 + total);
    }
    assert.deepEqual(one, ["up"]);
    for (let i = 0; i < 200; i++) pair.send(0, Buffer.from("x"));
    await pair.until(() => one.includes("down"));
  } finally {
    await pair.close();
  }
});

test("a peer that keeps reconnecting is limited in rate, and not locked out", async () => {
  const pair = await realPair();
  const { heard } = pair;
  const [, two] = heard;
  const ups = (): number => two.filter((what) => what === "up").length;
  try {
    const startedMs = performance.now();
    for (let last = 0; !two.includes("refused") && ups() < 40; last = ups()) {
      await pair.until(() => ups() > last || two.includes("refused"));
      pair.ban(1);
    }
    const seconds = (performance.now() - startedMs) / 1000;
    assert.ok(ups() <= 8 + seconds, `${ups()} links in ${seconds} s`);
    const before = ups();
    await pair.until(() => ups() > before);
  } finally {
    await pair.close();
  }
});

test("a banned peer is not dialled before the ban ends", async () => {
  let dials = 0;
  const peer = createServer((socket) => {
    dials++;
    socket.destroy();
  });
  await new Promise<void>((done) => peer.listen(0, "127.0.0.1", done));
  const { port } = peer.address() as AddressInfo;
  const silent = (): void => undefined;
  const links = await openLinks({
    identity: identityOf(),
    self: Author(0),
    listen: { host: "127.0.0.1", port: 0 },
    peers: [{ author: Author(1), nodeKey: identityOf().publicKey, address: `127.0.0.1:${port}` }],
    release: "1.0.0",
    events: { up: silent, down: silent, frame: () => 0, refused: silent },
  });
  links.ban(Author(1), 60_000, "a test");
  const timers = mock.method(globalThis, "setTimeout");
  const waitsForBan = (): boolean =>
    timers.mock.calls.some(({ arguments: [, ms = 0] }) => ms > 50_000);
  while (!waitsForBan() && dials < 3) await new Promise((done) => setImmediate(done));
  timers.mock.restore();
  await links.close();
  peer.close();
  assert.ok(dials <= 1, `it dialled ${dials} times`);
});
