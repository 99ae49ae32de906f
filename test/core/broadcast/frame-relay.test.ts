// Tier: quick
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { Author, Prng } from "../../../src/core/base/index.ts";
import { toOwnBuffer } from "../../../src/core/broadcast/frame-cache.ts";
import {
  FrameRelay,
  isRelayMessage,
  type OutgoingFrame,
  type RelayMode,
} from "../../../src/core/broadcast/index.ts";
import {
  encodeRelayMessage,
  type RelayMessage,
  relayedBytesMax,
} from "../../../src/core/broadcast/relay-messages.ts";
import { sha256 } from "../../../src/core/crypto/index.ts";
import { tier } from "../../support/scope.ts";

/** One way from a writer to another takes this long, milliseconds. */
const hopMs = 20;
const spreadingOf = (self: number, writers: number, mode: RelayMode = "epidemic") =>
  new FrameRelay({
    round: () => 0,
    self: Author(self),
    writers,
    mode,
    random: new Prng(self),
    from: { bytes: 100, relays: 3 },
  });

/** Writers that only say frames to all, in virtual time. `outgoing` lets some of them cheat. */
class Writers {
  readonly all: readonly Author[];
  readonly hosts: readonly FrameRelay[];
  /** Writer → what it got: `author:text`, and when. */
  readonly got: { readonly what: string; readonly atMs: number }[][];
  readonly uploaded: number[];
  outgoing: (from: Author, to: Author, frame: Uint8Array) => Uint8Array | undefined = (_, _to, f) =>
    f;
  nowMs = 0;
  #events: { readonly atMs: number; readonly run: () => void }[] = [];

  constructor(n: number, wayOf: (author: Author) => RelayMode = () => "epidemic") {
    this.all = Array.from({ length: n }, (_, i) => Author(i));
    this.got = this.all.map(() => []);
    this.uploaded = this.all.map(() => 0);
    this.hosts = this.all.map((self) => spreadingOf(self, n, wayOf(self)));
    for (const one of this.all)
      for (const other of this.all)
        if (one !== other) this.send(one, this.hosts[one]?.onHandshake(other) ?? []);
    this.run(1000);
    this.uploaded.fill(0);
  }

  peersOf(author: Author): readonly Author[] {
    return this.all.filter((one) => one !== author);
  }

  say(author: Author, text: string, bytes = 10_000): void {
    const frame = Buffer.alloc(Math.max(bytes, text.length + 1));
    frame.write(`${text}\n`);
    const peers = this.peersOf(author);
    this.send(author, this.hosts[author]?.broadcast(frame, peers, this.nowMs) ?? []);
  }

  send(from: Author, sendings: readonly OutgoingFrame[]): void {
    for (const { to, frame } of sendings)
      for (const peer of to) {
        this.uploaded[from] = (this.uploaded[from] ?? 0) + frame.length;
        const sent = this.outgoing(from, peer, frame);
        if (sent !== undefined) this.#after(hopMs, () => this.#arrive(peer, from, sent));
      }
  }

  #after(ms: number, run: () => void): void {
    this.#events.push({ atMs: this.nowMs + ms, run });
  }

  #take(at: Author, from: Author, frame: Uint8Array): void {
    const text = Buffer.from(frame).toString("latin1", 0, frame.indexOf(10));
    this.got[at]?.push({ what: `${from}:${text}`, atMs: this.nowMs });
  }

  #arrive(at: Author, from: Author, frame: Uint8Array): void {
    const host = this.hosts[at];
    if (host === undefined) return;
    if (!isRelayMessage(frame)) return this.#take(at, from, frame);
    if (!host.isEpidemic) return;
    const heard = host.receive(from, frame, this.nowMs);
    assert.ok(heard.ok);
    for (const one of heard.value.frames) this.#take(at, one.from, one.frame);
    this.send(at, heard.value.outgoing);
  }

  run(forMs: number): void {
    const endMs = this.nowMs + forMs;
    for (; this.nowMs < endMs; this.nowMs += 5) {
      const due = this.#events.filter(({ atMs }) => atMs <= this.nowMs);
      this.#events = this.#events.filter(({ atMs }) => atMs > this.nowMs);
      for (const { run } of due) run();
      for (const author of this.all) this.send(author, this.hosts[author]?.poll(this.nowMs) ?? []);
    }
  }

  textsAt(author: Author): readonly string[] {
    return (this.got[author] ?? []).map(({ what }) => what);
  }

  /** When the last writer got what was said at `sinceMs`. */
  slowestMs(sinceMs: number): number {
    return Math.max(...this.got.flat().map(({ atMs }) => atMs - sinceMs));
  }
}

test("a record waits only while its writer has announced a frame that did not come", () => {
  const host = spreadingOf(0, 7);
  const hear = (peer: number, message: RelayMessage): void =>
    void host.receive(Author(peer), encodeRelayMessage(message), 0);
  const frame = Buffer.alloc(200, "x");
  const waits = () => [
    host.inTransitMs(Author(1)),
    host.inTransitMs(Author(2)),
    host.inTransitMs(),
  ];
  assert.deepEqual(waits(), [0, 0, 0]);
  hear(1, { type: "notice", digest: sha256(frame) });
  assert.deepEqual(waits(), [400, 0, 400]);
  hear(2, { type: "relayed", from: Author(1), frame, to: [] });
  assert.deepEqual(waits(), [0, 0, 0]);
});

test("kept frames hold no more memory than their own", () => {
  const around = new Uint8Array(1_000_000);
  assert.equal(toOwnBuffer(around), around);
  assert.equal(toOwnBuffer(around.subarray(7, 107)).buffer.byteLength, 100);
});

const texts = (author: number, count: number): readonly string[] =>
  Array.from({ length: count }, (_, i) => `${author}:${i}`);

describe("messages that writers pass on for one another", () => {
  test("one of 31 writers uploads a large message about twice, not thirty times", () => {
    const [direct, epidemic] = [new Writers(31, () => "direct"), new Writers(31)];
    for (const writers of [direct, epidemic]) {
      const fromMs = writers.nowMs;
      writers.say(Author(0), "large", 500_000);
      writers.run(2000);
      for (const at of writers.peersOf(Author(0)))
        assert.deepEqual(writers.textsAt(at), ["0:large"]);
      assert.ok(writers.slowestMs(fromMs) <= 5 * hopMs + 25, `${writers.slowestMs(fromMs)} ms`);
    }
    assert.equal(direct.uploaded[0], 30 * 500_000);
    assert.ok(Math.max(...epidemic.uploaded) < 2.01 * 500_000, `${epidemic.uploaded}`);
    const sum = epidemic.uploaded.reduce((all, one) => all + one, 0);
    assert.ok(sum < 30.1 * 500_000, "each writer gets it once");
  });

  test("all get each message once, whatever way each writer chose", () => {
    const writers = new Writers(10, (author) => (author % 3 === 0 ? "direct" : "epidemic"));
    const random = new Prng(7);
    const said = writers.all.map((): string[] => []);
    for (let i = 0; i < 300; i++) {
      const author = Author(random.below(10));
      said[author]?.push(`${author}:${i}`);
      writers.say(author, `${i}`, random.chance(0.5) ? 10 : 5000);
      writers.run(random.below(3) * 5);
    }
    writers.run(3000);
    for (const at of writers.all) {
      const others = writers.peersOf(at).flatMap((author) => said[author] ?? []);
      assert.deepEqual([...writers.textsAt(at)].sort(), others.sort());
    }
  });

  test("writers that pass nothing on cost the others less than a second, and then nothing", () => {
    const writers = new Writers(13);
    const lazy = new Set([1, 2, 3, 4]);
    // They also ask for everything, as if nobody had passed it on to them.
    writers.outgoing = (from, _, frame) =>
      lazy.has(from) && frame.length > 1000 ? undefined : frame;
    const slowest: number[] = [];
    for (let i = 0; i < 60; i++) {
      const fromMs = writers.nowMs;
      writers.say(Author(0), `${i}`);
      writers.run(1500);
      slowest.push(writers.slowestMs(fromMs));
    }
    for (const at of writers.peersOf(Author(0)))
      assert.deepEqual(writers.textsAt(at), texts(0, 60));
    assert.ok(Math.max(...slowest) < 1000, `${slowest}`);
    assert.ok(Math.max(...slowest.slice(20)) < 100, `${slowest}`);
  });

  test("a writer that complains of others for no reason does not change who passes on", () => {
    const writers = new Writers(13);
    const slowest: number[] = [];
    writers.outgoing = (from, to, frame) => {
      const digest = isRelayMessage(frame) && frame.length < 50 ? frame : undefined;
      // As soon as it gets a notice, it asks for the message.
      if (from === 0 && to === 1 && digest !== undefined) {
        const wanted = Buffer.from(digest);
        if (wanted[2] === 129) wanted[2] = 131;
        writers.hosts[0]?.receive(to, wanted, writers.nowMs);
      }
      return frame;
    };
    for (let i = 0; i < 100; i++) {
      const fromMs = writers.nowMs;
      writers.say(Author(0), `${i}`);
      writers.run(150);
      slowest.push(writers.slowestMs(fromMs));
    }
    assert.ok(Math.max(...slowest) < 100, `${slowest}`);
    const passedOn = writers.uploaded.slice(1);
    const sum = passedOn.reduce((all, one) => all + one, 0);
    assert.ok((passedOn[0] ?? 0) < 0.15 * sum, `${passedOn}`);
  });

  test("a changed frame reaches nobody, and the right one does", () => {
    const writers = new Writers(10);
    writers.outgoing = (from, _, frame) => {
      const changed = Buffer.from(frame);
      const place = frame.length >> 1;
      if (from === 5 && frame.length > 1000) changed[place] = (changed[place] ?? 0) ^ 1;
      return changed;
    };
    for (let i = 0; i < 20; i++) {
      writers.say(Author(0), `${i}`);
      writers.run(1500);
    }
    for (const at of writers.peersOf(Author(0)))
      assert.deepEqual(writers.textsAt(at), texts(0, 20));
  });

  test("what one announces and gives to nobody stops nothing else, and is given up", () => {
    const writers = new Writers(7);
    const [liar, other, at] = [Author(3), Author(2), Author(1)];
    writers.outgoing = (from, _, frame) =>
      from === liar && frame.length > 1000 ? undefined : frame;
    writers.say(liar, "nothing");
    writers.say(liar, "small", 20);
    writers.say(other, "more");
    writers.run(6000);
    assert.deepEqual([...writers.textsAt(at)].sort(), ["2:more", "3:small"]);
    assert.equal(writers.hosts[at]?.wakeAtMs, Number.POSITIVE_INFINITY);
  });

  test("a frame that is said again reaches all again", () => {
    const writers = new Writers(7);
    for (let i = 0; i < 2; i++) {
      writers.say(Author(0), "again");
      writers.run(1000);
    }
    assert.deepEqual(writers.textsAt(Author(1)), ["0:again", "0:again"]);
  });

  test(
    "floods of announcements, and of frames that nobody announced, are bounded",
    tier("ci"),
    () => {
      const host = spreadingOf(0, 7);
      const hear = (peer: number, message: RelayMessage) => {
        const heard = host.receive(Author(peer), encodeRelayMessage(message), 0);
        assert.ok(heard.ok);
        return heard.value.outgoing;
      };
      for (const peer of [1, 2, 3, 4, 5, 6]) hear(peer, { type: "relays" });
      for (let i = 0; i < 500; i++)
        hear(1, { type: "notice", digest: sha256(Buffer.from(`nothing ${i}`)) });
      assert.equal(host.poll(1000).length, 64);
      const frame = Buffer.alloc(relayedBytesMax, 7);
      const relayed = {
        type: "relayed",
        from: Author(3),
        frame,
        to: [Author(1), Author(4)],
      } as const;
      const notice = { type: "notice", digest: sha256(frame) } as const;
      assert.equal(hear(2, relayed).length, 0, "nobody knows yet that writer 3 said it");
      assert.equal(hear(3, notice).length, 2);
      // Neither is passed on again, however often it comes.
      for (let i = 0; i < 50; i++)
        assert.equal(hear(3, notice).length + hear(2, relayed).length + hear(3, relayed).length, 0);
      for (let i = 0; i < 100; i++)
        hear(3, { ...relayed, frame: Buffer.from(`${i}`.repeat(i % 2 === 0 ? 100_000 : 1)) });
      const twice = { ...relayed, to: [Author(1), Author(1)] } as const;
      assert.ok(!host.receive(Author(3), encodeRelayMessage(twice), 0).ok);
      // A frame that is kept no longer is known nevertheless.
      for (let i = 0; i < 20; i++) {
        const other = { ...relayed, frame: Buffer.alloc(relayedBytesMax, i + 20) };
        assert.equal(hear(3, other).length, 0, "the budget of writer 3 is used up");
      }
      for (let i = 0; i < 20; i++)
        hear(3, { type: "notice", digest: sha256(Buffer.alloc(relayedBytesMax, i + 20)) });
      assert.equal(host.poll(1_000_000).length, 64, "none of them is requested");
      const { size, most } = host.bounds;
      assert.ok(size <= most && most < 64_000_000, `${size} of ${most}`);
    },
  );
});
