// Tier: ci
import assert from "node:assert/strict";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { type Net, startNet } from "../../support/hosts/net.ts";

interface Told {
  readonly event: string;
  readonly id: string | undefined;
  readonly data: Readonly<Record<string, unknown>>;
}

describe("the events of a host", () => {
  let net: Net;
  let tree: string;

  before(async () => {
    tree = await mkdtemp(join(tmpdir(), "smalti-events-"));
    net = await startNet({ writers: 1, readers: 0 });
  });
  after(async () => {
    await net?.stop();
    await rm(tree, { recursive: true, force: true });
  });

  async function publish(text: string): Promise<void> {
    await writeFile(join(tree, "file.txt"), text);
    await net.must("publish", tree, "demo");
  }

  /** Reads events until one matches, and returns them all. */
  async function until(isLast: (told: Told) => boolean, headers = {}): Promise<readonly Told[]> {
    const answer = await fetch(`${net.host("w0").http}/.smalti/v1/events`, { headers });
    assert.equal(answer.headers.get("content-type"), "text/event-stream");
    const all: Told[] = [];
    let text = "";
    for await (const piece of answer.body ?? []) {
      text += Buffer.from(piece).toString();
      for (let end = text.indexOf("\n\n"); end >= 0; end = text.indexOf("\n\n")) {
        const lines = text.slice(0, end).split("\n");
        text = text.slice(end + 2);
        const field = (name: string) =>
          lines.find((line) => line.startsWith(`${name}: `))?.slice(name.length + 2);
        const told = {
          event: field("event") ?? "",
          id: field("id"),
          data: JSON.parse(field("data") ?? "{}"),
        };
        all.push(told);
        // Leaving the loop closes the connection.
        if (isLast(told)) return all;
      }
    }
    return all;
  }

  test("name each new height, and go on where a client was cut off", async () => {
    const first = until(({ data }) => data["height"] === 2);
    for (const text of ["one", "two"]) await publish(text);
    const told = await first;
    assert.deepEqual(told[0], { event: "epoch", id: undefined, data: { epoch: 0 } });
    assert.deepEqual(
      told.filter(({ event }) => event === "height").map(({ id, data }) => [id, data["tree"]]),
      [
        ["1", "demo"],
        ["2", "demo"],
      ],
    );
    await publish("three");
    const later = await until(({ data }) => data["height"] === 3, { "last-event-id": "1" });
    assert.deepEqual(
      later.flatMap(({ id }) => id ?? []),
      ["2", "3"],
    );
  });

  test("are few while an epoch ends", async () => {
    const answer = await fetch(`${net.host("w0").http}/.smalti/v1/events`);
    const decoder = new TextDecoder();
    let text = "";
    const next = (async () => {
      for await (const piece of answer.body ?? []) {
        text += decoder.decode(piece as Uint8Array, { stream: true });
        if (text.includes('{"epoch":1}')) return;
      }
    })();
    await net.must("epoch", "end", "--sign-with", net.testnet.administratorKey);
    await next;
    assert.ok(text.split("\n\n").length < 40, text);
  });
});
