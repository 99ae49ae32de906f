// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import { createSignatures, planOf, World } from "../../../sim/index.ts";
import { Author, limits } from "../../../src/core/base/index.ts";
import { encode } from "../../../src/core/codec/index.ts";
import { segmentOf } from "../../../src/core/consensus/index.ts";
import { sha256 } from "../../../src/core/crypto/index.ts";
import { messageKinds, readAppend, signUpdate } from "../../../src/core/mirror/index.ts";
import { type HostInput, initialState, WriterHost } from "../../../src/core/replica/index.ts";

const { network, signatures } = new World(planOf(1, { n: 1 }));
const changes = { digest: network.group, bytes: 1 };

/** A sole writer whose execution advances only when the test lets it. */
class SlowHost {
  readonly #data = new Map<string, Uint8Array | undefined>();
  readonly #host = new WriterHost({
    network,
    author: Author(0),
    blockSigner: signatures.signer("w0 block"),
    cosignSigner: signatures.signer("w0 cosign"),
    hostSigner: signatures.signer("w0 node"),
    verifier: signatures.verifier,
    view: { get: (key) => this.#data.get(key), changes: () => undefined },
    pacing: { leaderTimeoutMs: 250, minRoundMs: 0 },
    recovery: {
      records: [],
      state: initialState(network),
      due: undefined,
      guard: { signedUpTo: 0, checkpoint: { size: 0, root: new Uint8Array(32) } },
      maySign: true,
    },
    seed: 1,
    nonce: new Uint8Array(16),
  });
  #nowMs = network.startMs;
  #isPaused = false;

  #step(input: HostInput): number {
    const { effects } = this.#host.step(input, this.#nowMs);
    for (const effect of effects) {
      if (effect.type === "execution-paused") this.#isPaused = true;
      if (effect.type === "state")
        for (const [key, value] of effect.writes) this.#data.set(key, value);
    }
    this.#host.stateWritten();
    return effects.filter((one) => one.type === "accepted" && one.batch.payloads.length > 0).length;
  }

  /** Submits a full block of messages every 100 ms. Returns the number of batches with payload. */
  flood(blocks: number, kind: number = messageKinds.update): number {
    const messages = Array.from({ length: limits.protocolMessagesMax }, () => new Uint8Array(1));
    let ordered = 0;
    for (let i = 0; i < blocks; i++, this.#nowMs += 100)
      ordered += this.#step({ type: "submit", ticket: 0, segment: segmentOf(kind, messages) });
    return ordered;
  }

  /** Makes execution wait for a change list. */
  awaitChanges(): void {
    const publisher = signatures.signer("publisher");
    const [tree = ""] = network.genesis.publishers[0]?.trees ?? [];
    const record = { group: network.group, publisher: publisher.publicKey, tree, changes };
    const { id, wire } = signUpdate({ ...record, nonce: "00".repeat(16) }, publisher);
    this.#step({ type: "submit", ticket: 0, segment: segmentOf(messageKinds.update, [wire]) });
    this.#step({ type: "held", updates: [id] });
  }

  /** Orders and executes all that was submitted. */
  settle(): void {
    for (let i = 0; i < 200; i++, this.#nowMs += 1000) {
      this.#step({ type: "tick" });
      while (this.#isPaused) {
        this.#isPaused = false;
        this.#step({ type: "changes-stored" });
      }
    }
  }
}

test("a writer stops ordering while its own execution lags far behind, and then recovers", () => {
  const host = new SlowHost();
  assert.equal(host.flood(10), 10);
  assert.ok(host.flood(50) <= 8);
  host.settle();
  assert.equal(host.flood(10), 10);
});

test("a writer orders one block a second while a long backlog waits for other hosts", () => {
  const host = new SlowHost();
  host.awaitChanges();
  assert.equal(host.flood(10), 10);
  const slowed = host.flood(50);
  assert.ok(slowed > 7 && slowed <= 7 + 5, `${slowed} blocks in five seconds`);
});

test("application messages cost execution nothing, and cause no back-pressure", () => {
  assert.equal(new SlowHost().flood(60, messageKinds.application), 60);
});

test("a client's record counts as one check, so its decoding stops after a few items", () => {
  const nested = encode(Array(20_000).fill([[]]));
  const { verifier } = createSignatures(false);
  for (const wire of [nested, encode([nested, new Uint8Array(64)])]) {
    const read = readAppend(wire, sha256(wire), verifier);
    assert.equal(read.ok || read.error.code, "TOO_MANY_ITEMS");
  }
});
