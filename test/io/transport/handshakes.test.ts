// Tier: quick
import assert from "node:assert/strict";
import { Socket } from "node:net";
import { test } from "node:test";
import { Author } from "../../../src/core/base/index.ts";
import { Handshakes } from "../../../src/io/transport/handshakes.ts";

const from = (value: string) => Object.defineProperty(new Socket(), "remoteAddress", { value });

for (const [name, addressOf, isKnown] of [
  ["one address", () => "192.0.2.1", false],
  ["one IPv6 subnet", (i: number) => `2001:db8::${i}`, false],
  ["many addresses, if the writer had a link before", (i: number) => `192.0.2.${i}`, true],
] as const)
  test(`a writer's handshake outlasts a flood from ${name}`, (t) => {
    const handshakes = new Handshakes();
    t.after(() => handshakes.close());
    const writer = from("198.51.100.1");
    if (isKnown) handshakes.onAuthenticated(writer, Author(0));
    const all = [writer, ...Array.from({ length: 200 }, (_, i) => from(addressOf(i)))];
    for (const socket of all) handshakes.add(socket);
    assert.equal(writer.destroyed, false);
    assert.equal(all.filter(({ destroyed }) => !destroyed).length, 64);
  });

test("authenticating one connection does not spare another one from the same port", () => {
  const to = (value: string) =>
    Object.defineProperty(from("198.51.100.1"), "localAddress", { value });
  const [idle, real] = [to("192.0.2.1"), to("192.0.2.2")];
  const handshakes = new Handshakes();
  for (const socket of [idle, real]) handshakes.add(socket);
  handshakes.onAuthenticated(to("192.0.2.2"), Author(0));
  handshakes.close();
  assert.deepEqual([idle.destroyed, real.destroyed], [true, false]);
});
