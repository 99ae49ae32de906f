// Tier: ci
import assert from "node:assert/strict";
import { mkdtemp } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { createTestnet } from "../../../src/app/host/setup/index.ts";
import type { HostStatus } from "../../../src/app/shared/api/index.ts";
import { Net, smalti, until } from "../../support/hosts/net.ts";

/** What people see while the hosts of a new network start one after the other. */
describe("a network that is just starting", () => {
  let net: Net;

  before(async () => {
    const directory = await mkdtemp(join(tmpdir(), "smalti-start-"));
    net = new Net(await createTestnet({ directory, writers: 4, readers: 1 }), directory);
  });
  after(() => net?.stop());

  async function statusAt(host: string, ...flags: string[]): Promise<Partial<HostStatus>[]> {
    const home = net.host(host).host.home;
    const { stdout } = await smalti(["status", "-o", "json", ...flags], { home });
    return JSON.parse(stdout) as Partial<HostStatus>[];
  }

  test("a host that is alone says that it starts, and accuses nobody", async () => {
    await net.host("w2").start();
    await net.host("r0").start();
    const [first] = await statusAt("w2");
    assert.deepEqual(
      { moniker: first?.moniker, note: first?.note, opinions: first?.opinions },
      {
        moniker: "w2",
        note: "starting: links with 0 of the 2 writers needed",
        opinions: { w0: "unknown", w1: "unknown", w3: "unknown" },
      },
    );
    const [reader] = await statusAt("r0");
    assert.match(`${reader?.moniker} ${reader?.note}`, /^r0 (starting: )?no source/);
  });

  test("once the others are there, every opinion is ok, and nobody starts any more", async () => {
    await Promise.all(["w0", "w1", "w3"].map((name) => net.host(name).start()));
    const isSettled = async (): Promise<boolean> =>
      (await statusAt("w2")).every(
        ({ note, opinions = {} }) =>
          note === undefined && Object.values(opinions).every((opinion) => opinion === "ok"),
      );
    await until(isSettled, 20_000, "the hosts know one another");
  });

  test("status --wait returns once nobody starts any more", async () => {
    const { code, stdout } = await smalti(["status", "--wait", "10s"], { home: net.directory });
    assert.equal(code, 0, stdout);
    assert.doesNotMatch(stdout, /no source/);
    assert.match(stdout, / r0 /);
  });

  test("status shows the host that was asked first, and then the others", async () => {
    const names = async (...asked: Parameters<typeof statusAt>): Promise<unknown[]> =>
      (await statusAt(...asked)).map(({ moniker }) => moniker);
    assert.deepEqual(await names("w2"), ["w2", "w0", "w1", "w3"]);
    assert.deepEqual(await names("r0"), ["r0", "w0", "w1", "w2", "w3"]);
    const [w3, w1] = [net.host("w3").http, net.host("w1").http];
    assert.deepEqual(await names("w2", "--from", w3, w1), ["w3", "w1"]);
    const { stdout } = await smalti(["status"], { home: net.host("w2").host.home });
    assert.deepEqual(stdout.match(/\bw\d(?= +writer)/g), ["w2", "w0", "w1", "w3"]);
  });
});
