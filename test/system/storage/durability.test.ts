// Tier: long
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { mkdir, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { type Net, until } from "../../support/hosts/net.ts";
import { publishText } from "../../support/hosts/publishing.ts";
import { convictedAt, startTuned } from "../../support/hosts/repute.ts";
import { largeNames } from "../../support/storage/large-files.ts";

interface Report {
  readonly reports: number;
  readonly copies: readonly { readonly path: string; readonly newest: number }[];
  readonly mirrors: readonly { readonly url: string; readonly isHeld: boolean }[];
}

const settings = {
  SMALTI_DURABILITY_AUDIT_EVERY_S: "1",
  SMALTI_DURABILITY_COPIES: "6",
  SMALTI_DURABILITY_ROOM: "1GB",
};
const large = randomBytes(400_000);

describe("audits of the copies of each tree", () => {
  let net: Net;

  before(async () => {
    Object.assign(process.env, settings);
    const liars = new Map([["r2", "corrupt"]] as const);
    net = await startTuned({ writers: 4, readers: 3, liars }, ({ host }) =>
      host.name === "r1" ? '\n[mirror]\ntrees = ["left"]\n' : "",
    );
  });
  after(async () => {
    for (const name of Object.keys(settings)) delete process.env[name];
    await net.stop();
  });

  const report = async (...args: string[]): Promise<Report> =>
    JSON.parse((await net.run("durability", ...args, "-o", "json")).stdout) as Report;
  async function copiesAre(left: number, right: number, why: string): Promise<void> {
    let last: Report | undefined;
    await until(
      async () => {
        last = await report();
        const [one, other] = last.copies.map(({ newest }) => newest);
        return one === left && other === right;
      },
      60_000,
      () => `${why} (last report: ${JSON.stringify(last)})`,
    );
  }

  test("writers audit mirrors, and convict one that signs a wrong answer", async () => {
    await publishText(net, { tree: "left", name: "a.txt", text: "left\n" });
    const directory = join(net.directory, "work", "right");
    await mkdir(directory, { recursive: true });
    await writeFile(join(directory, "b.txt"), "right\n");
    await writeFile(join(directory, "large"), large);
    await net.must("publish", directory, "right");
    const { nodeKey } = await net.host("r2").status();
    await convictedAt(net.writers, nodeKey, 60_000);
    const { mirrors } = await report();
    const { http } = net.host("r2");
    assert.ok(!mirrors.some(({ url, isHeld }) => url === http && isHeld));
  });

  test("a mirror with free space copies a tree that has too few copies", async () => {
    await copiesAre(6, 6, "each tree has six copies");
    const { http } = net.host("r1");
    const found = await fetch(`${http}/right/b.txt`, { redirect: "manual" });
    assert.equal(await found.text(), "right\n");
    // A reader gives each writer three seconds, and asks again later.
    const relaysAll = async (): Promise<boolean> => {
      const { reports, copies } = await report("--from", net.host("r0").http);
      return reports === 4 && copies.length === 2;
    };
    await until(relaysAll, 60_000, "a reader relays the writers' reports");
    const told = await net.must("durability", "--copies", "6", "--mirrors");
    assert.match(told, /everything survives the loss of any 5 mirrors/);
    assert.match(told, /left right/);
    assert.equal((await net.run("durability", "right", "--copies", "7")).code, 7);
  });

  test("an audit restores lost content; copies of a stopped host do not count", async () => {
    const [lost, gone] = [net.host("r0"), net.host("r1")];
    await Promise.all([lost.end(), gone.end("SIGKILL")]);
    const data = join(lost.host.home, "data");
    const files = join(data, "blobs", "large");
    assert.equal((await largeNames(data)).length, 2);
    await rm(files, { recursive: true });
    await mkdir(files);
    await lost.start();
    await until(
      async () => (await largeNames(data)).length === 2,
      60_000,
      "an audit requested the file, and it was restored",
    );
    await copiesAre(5, 5, "the restored copy counts, and that of the stopped host does not");
    const found = await fetch(`${lost.http}/right/large`);
    assert.deepEqual(Buffer.from(await found.arrayBuffer()), large);
  });
});
