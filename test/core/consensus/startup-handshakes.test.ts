// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import { Author } from "../../../src/core/base/index.ts";
import { StartupHandshakes } from "../../../src/core/consensus/startup-handshakes.ts";

function withPeers(...peers: number[]): StartupHandshakes {
  const handshakes = new StartupHandshakes(4, 3);
  for (const peer of peers) handshakes.onHandshake(Author(peer));
  return handshakes;
}

test("a starting writer waits without a limit for the handshakes of a quorum", () => {
  const handshakes = withPeers(1, 1);
  assert.deepEqual([handshakes.isOver(0), handshakes.isOver(1e9)], [false, false]);
});

test("with a quorum, it waits briefly for the last writer, which alone may know what it has signed", () => {
  const handshakes = withPeers(1, 2);
  assert.equal(handshakes.isOver(0), false);
  const { wakeAtMs } = handshakes;
  assert.deepEqual([handshakes.isOver(wakeAtMs - 1), handshakes.isOver(wakeAtMs)], [false, true]);
  assert.equal(withPeers(1, 2, 3).isOver(0), true);
});
