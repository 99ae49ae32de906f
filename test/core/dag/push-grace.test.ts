import assert from "node:assert/strict";
import { test } from "node:test";
import { Author, Prng, Round } from "../../../src/core/base/index.ts";
import { sha256 } from "../../../src/core/crypto/index.ts";
import type { Ref, VerifiedBlock } from "../../../src/core/dag/block.ts";
import { PeerRequests } from "../../../src/core/dag/peer-requests.ts";

const [author, referrer] = [Author(1), Author(2)];
const refAt = (round: number): Ref => ({
  author,
  round: Round(round),
  digest: sha256(Uint8Array.of(round)),
});

/** The requests of a writer that has received the author's block of round 1. */
class Trial {
  readonly requests = new PeerRequests(new Prng(1));

  constructor(bytes: number) {
    this.receive(1, bytes, "pushed");
  }

  receive(round: number, bytes: number, delivery: "pushed" | "fetched"): void {
    const block = { ref: refAt(round), wire: new Uint8Array(bytes) } as unknown as VerifiedBlock;
    const from = delivery === "pushed" ? author : referrer;
    this.requests.onInput({ type: "block", block, from, delivery });
  }

  /** Counts the requests for a block that is missing for `ms`. */
  count(round: number, ms: number): number {
    const { synchroniser } = this.requests;
    synchroniser.onReferenced([refAt(round)], referrer);
    let count = 0;
    for (let atMs = 0; atMs <= ms; atMs += 100)
      count += synchroniser.requests([refAt(round)], new Set([author, referrer]), atMs).length;
    return count;
  }
}

test("a large block that may be in transit is not requested, but only for a bounded time", () => {
  assert.equal(new Trial(250_000).count(2, 1900), 0);
  assert.equal(new Trial(250_000).count(2, 2000), 1);
  assert.equal(new Trial(524_288).count(2, 4000), 1);
});

test("a block is requested at once if it is small, was skipped, or has no link to arrive on", () => {
  assert.equal(new Trial(1000).count(2, 0), 1);
  const skipped = new Trial(250_000);
  skipped.receive(3, 250_000, "pushed");
  assert.equal(skipped.count(2, 0), 1);
  const unlinked = new Trial(250_000);
  unlinked.requests.forget(author);
  assert.equal(unlinked.count(2, 0), 1);
});

test("an author that withholds blocks causes one wait in 64 rounds", () => {
  const trial = new Trial(250_000);
  const waited: number[] = [];
  for (let round = 2; round < 140; round++) {
    if (trial.count(round, 0) === 0) waited.push(round);
    trial.receive(round, 250_000, "fetched");
  }
  assert.deepEqual(waited, [2, 67, 132]);
});
