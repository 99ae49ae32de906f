// Tier: ci
import assert from "node:assert/strict";
import { appendFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { defaultPorts } from "../../../src/app/host/node/host-ports.ts";
import { startNodeWithPorts } from "../../../src/app/host/node/index.ts";
import type { Broadcast, SourceRequest, SourceResult } from "../../../src/core/broadcast/index.ts";
import { startNet, until } from "../../support/hosts/net.ts";
import { publishText } from "../../support/hosts/publishing.ts";

/** The smallest possible broadcast algorithm: it always follows the first source. */
class OneSource implements Broadcast {
  readonly followed: readonly string[];
  readonly #heard: SourceResult[] = [];
  #isAsked = false;

  constructor(source: string) {
    this.followed = [source];
  }

  get news(): number {
    return this.#heard.filter((told) => told === "delivered").length;
  }

  onProgress(): void {
    // It asks its source in any case.
  }

  due(): readonly SourceRequest[] {
    const [source = ""] = this.followed;
    const asks = this.#isAsked ? [] : [{ source, mode: "eager" } as const];
    this.#isAsked = true;
    return asks;
  }

  wakeMs(nowMs: number): number {
    return nowMs + 1000;
  }

  onResult(_: SourceRequest, told: SourceResult): void {
    this.#heard.push(told);
    this.#isAsked = false;
  }
}

test("a real host runs with another broadcast algorithm", async () => {
  const net = await startNet({ writers: 1, readers: 1 });
  try {
    const { host } = net.host("r0");
    await net.host("r0").end();
    let broadcast: OneSource | undefined;
    const node = await startNodeWithPorts(host.home, {
      ...defaultPorts,
      broadcast: ({ bootstrapPeers: [source = ""] }) => {
        broadcast = new OneSource(source);
        return broadcast;
      },
    });
    try {
      for (const [i, name] of ["one", "two"].entries()) {
        await publishText(net, { tree: "t", name, text: name });
        await until(() => node.status().height === i + 1, 20_000, `height ${i + 1}`);
      }
      assert.ok((broadcast?.news ?? 0) >= 2);
    } finally {
      await node.stop();
    }
  } finally {
    await net.stop();
  }
});

test("a reader whose operator chose its sources follows no other host", async () => {
  const chosen = "http://127.0.0.1:9";
  const net = await startNet({ writers: 1, readers: 2 });
  try {
    const { host } = net.host("r0");
    await net.host("r0").end();
    await appendFile(join(host.home, "config", "config.toml"), `\n[sync]\nfrom = ["${chosen}"]\n`);
    const asked: string[] = [];
    const node = await startNodeWithPorts(host.home, {
      ...defaultPorts,
      broadcast: (options) => {
        const following = defaultPorts.broadcast(options);
        const due = following.due.bind(following);
        following.due = (nowMs) => {
          const asks = due(nowMs);
          asked.push(...asks.map(({ source }) => source));
          return asks;
        };
        return following;
      },
    });
    try {
      await publishText(net, { tree: "t", name: "one", text: "one" });
      const isAsked = () => asked.length > 3;
      await until(isAsked, 20_000, "its source was asked again, while others told of news");
      assert.deepEqual([...new Set(asked)], [chosen]);
    } finally {
      await node.stop();
    }
  } finally {
    await net.stop();
  }
});
