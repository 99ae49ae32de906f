// Tier: long
import assert from "node:assert/strict";
import { mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import type { Server } from "node:http";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { loadGenesis } from "../../../src/app/host/config/index.ts";
import { Ed25519Verifier } from "../../../src/core/crypto/index.ts";
import { type Trust, verifyHead } from "../../../src/core/proof/index.ts";
import { areForked } from "../../../src/page/console/fork.ts";
import { HostLists } from "../../../src/page/console/host-lists.ts";
import { probeNetwork } from "../../../src/page/console/hosts.ts";
import { summarise } from "../../../src/page/console/summary.ts";
import type { NetworkView } from "../../../src/page/console/view.ts";
import { type Net, startNet } from "../../support/hosts/net.ts";
import { bentHost } from "../../support/http/lying-host.ts";

/** One host lies to the console about others. All those are honest. */
describe("the console accuses no honest host", () => {
  let net: Net;
  let tree: string;
  let trust: Trust;
  const open: Server[] = [];

  before(async () => {
    tree = await mkdtemp(join(tmpdir(), "smalti-lies-"));
    net = await startNet({ writers: 4, readers: 1 });
    const genesis = join(net.host("w0").host.home, "config", "genesis.json");
    trust = { network: await loadGenesis(genesis), verifier: new Ed25519Verifier() };
    await publish("one");
  });
  after(async () => {
    for (const server of open) {
      server.closeAllConnections();
      server.close();
    }
    await net?.stop();
    await rm(tree, { recursive: true, force: true });
  });

  async function publish(text: string): Promise<void> {
    await writeFile(join(tree, "file.txt"), text);
    await net.must("publish", tree, "demo");
  }

  async function liar(bend: Parameters<typeof bentHost>[1]): Promise<string> {
    const server = await bentHost(net.host("r0").http, bend);
    open.push(server);
    return `http://127.0.0.1:${(server.address() as { port: number }).port}`;
  }

  const look = (...homes: readonly string[]): Promise<NetworkView> =>
    probeNetwork(trust, homes, () => undefined);
  const words = ({ hosts }: NetworkView): Readonly<Record<string, string>> =>
    Object.fromEntries(
      hosts.map(({ name, label }) => [name.replace(/\(.*\)/, "(its address)"), label]),
    );
  const agree = { w0: "agrees", w1: "agrees", w2: "agrees", w3: "agrees" };
  const json = (right: Buffer) => JSON.parse(right.toString()) as Record<string, unknown>;

  test("a reader that lies under the name of a writer", async () => {
    await net.agree(1);
    const url = await liar((path, right, own) => {
      if (path === "/.smalti/status.json?health=known")
        return { ...json(right), moniker: "w1", nodeKey: "x" };
      if (path === "/.smalti/neighbours.json") return { url: own };
      return path.startsWith("/@") ? Buffer.from("something else") : undefined;
    });
    const view = await look(url);
    assert.deepEqual(words(view), { ...agree, "w1 (its address)": "lied" });
    assert.match(summarise(view, Date.now()).title, /^Yes, although w1 \(127/);
  });

  test("a host that answers another question about the growth of the log", async () => {
    const headAt = async (host: string) => {
      const said: unknown = await (await fetch(`${host}/.smalti/head`)).json();
      const head = verifyHead(trust, said);
      assert.ok(head.ok);
      return head.value;
    };
    const heads = [await headAt(net.host("r0").http)];
    for (const text of ["two", "three"]) {
      await publish(text);
      await net.agree(heads.length + 1);
      heads.push(await headAt(net.host("r0").http));
    }
    const [old, middle, newest] = heads;
    assert.ok(old && middle && newest);
    const { http } = net.host("r0");
    const other = await fetch(`${http}/.smalti/consistency/${middle.logSize}?to=${newest.logSize}`);
    const proof = Buffer.from(await other.arrayBuffer());
    const url = await liar((path) => (path.includes("/consistency/") ? proof : undefined));
    const host = { url, name: "", isWriter: true, key: undefined };
    assert.equal(
      await areForked(
        [
          { ...host, head: newest },
          { ...host, head: old },
        ],
        trust,
      ),
      false,
    );
  });

  test("a reader stays on its own page after it has failed", async () => {
    const url = await liar((path, _, own) =>
      path.endsWith("/neighbours.json") ? { url: own } : undefined,
    );
    const lists = new HostLists();
    await probeNetwork(trust, [url], () => undefined, lists);
    open.at(-1)?.close().closeAllConnections();
    const { hosts } = await probeNetwork(trust, [url], () => undefined, lists);
    assert.equal(hosts.find((host) => host.url === url)?.state, "silent");
  });

  test("a host that hides the newest epoch", async () => {
    const sign = ["--sign-with", net.testnet.administratorKey];
    await net.must("epoch", "end", ...sign);
    await publish("four");
    await net.agree(4);
    const url = await liar((path) =>
      path.startsWith("/.smalti/epochs") ? Buffer.from([0x80]) : undefined,
    );
    const view = await look(url);
    assert.equal(view.trust.network.epoch, 1);
    assert.deepEqual(words(view), { ...agree, r0: "agrees" });
    // The new epoch may still cause findings.
    assert.equal(summarise({ ...view, findings: [] }, Date.now()).title, "Yes, all five hosts.");
    assert.ok((await readFile(join(tree, "file.txt"))).length > 0);
  });
});
