// Tier: ci
import assert from "node:assert/strict";
import { appendFile, readFile, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { freePorts } from "../../../src/app/host/setup/ports.ts";
import { joinerOf } from "../../support/hosts/joiner.ts";
import { type HostProcess, type Net, startNet, until } from "../../support/hosts/net.ts";
import { publishFiles } from "../../support/hosts/repute.ts";
import { sampleDirectory } from "../../support/sample-directory.ts";

interface Moved {
  readonly writer: HostProcess;
  readonly address: string;
  readonly http: string;
}

const configOf = ({ host }: HostProcess): string => join(host.home, "config", "config.toml");

async function start({ writer, http }: Moved): Promise<void> {
  writer.spawn();
  const responds = (): Promise<boolean> =>
    fetch(`${http}/.smalti/status.json`).then(
      ({ ok }) => ok,
      () => false,
    );
  await until(responds, 30_000, `${writer.host.name} responds`);
}

/** Restarts writers on other ports. */
async function move(writers: readonly HostProcess[]): Promise<readonly Moved[]> {
  const ports = await freePorts(2 * writers.length);
  const moved: Moved[] = [];
  for (const writer of writers) {
    const [address = "", listen = ""] = ports.splice(0, 2).map((port) => `127.0.0.1:${port}`);
    await writer.end();
    const config = (await readFile(configOf(writer), "utf8"))
      .replace(/(?<=\[net\]\nlisten = ").*(?=")/, address)
      .replace(/(?<=\[http\]\nlisten = ").*(?=")/, listen);
    await writeFile(configOf(writer), config);
    moved.push({ writer, address, http: `http://${listen}` });
  }
  await Promise.all(moved.map(start));
  return moved;
}

/** Tells each moved writer where all of them are. */
async function addPeers(moved: readonly Moved[]): Promise<void> {
  const peers = moved.map(
    ({ writer, address, http }) =>
      `\n[[peer]]\nname = "${writer.host.name}"\naddress = "${address}"\nhttp = "${http}"\n`,
  );
  for (const { writer } of moved) {
    await writer.end();
    await appendFile(configOf(writer), peers.join(""));
  }
  await Promise.all(moved.map(start));
}

const signing = ({ testnet }: Net): string[] => ["--sign-with", testnet.administratorKey];

test("writers that have all moved find each other by local settings, and order the change", async () => {
  const net = await startNet({ writers: 4, readers: 0 });
  try {
    await publishFiles(net, "demo", { "a.txt": "before\n" });
    const moved = await move(net.writers);
    const from = ["--from", ...moved.map(({ http }) => http)];
    const { stdout } = await net.run("check", ...from);
    assert.match(stdout, /\[\[peer\]\]/);
    assert.doesNotMatch(stdout, /smalti (member|epoch end|epoch upgrade)/);
    await addPeers(moved);
    for (const { writer, address, http } of moved) {
      const where = ["--address", address, "--http", http];
      await net.must("member", "describe", writer.host.name, ...where, ...signing(net), ...from);
    }
    await net.must("epoch", "end", ...signing(net), ...from);
    await net.must(
      "publish",
      sampleDirectory(net),
      "after",
      "--key",
      net.testnet.publisherKey,
      ...from,
    );
    await until(() => /has the addresses of this/.test(net.host("w0").log), 20_000, "a warning");
  } finally {
    await net.stop();
  }
});

test("a refounding keeps moved writers with their new addresses and fresh keys", async () => {
  const net = await startNet({ writers: 4, readers: 0 });
  const joined: Awaited<ReturnType<typeof joinerOf>>[] = [];
  try {
    await publishFiles(net, "demo", { "a.txt": "before\n" });
    await net.agree(1);
    const keysOf = async (...from: string[]): Promise<readonly string[]> => {
      const shown = await net.must("epoch", "show", "-o", "json", ...from);
      return [...shown.matchAll(/"(?:block|cosign)Key": "(\w+)"/g)].map(([, key = ""]) => key);
    };
    const before = await keysOf();
    for (const name of ["w2", "w3"]) {
      await net.host(name).end("SIGKILL");
      await rm(net.host(name).host.home, { recursive: true });
    }
    const moved = await move([net.host("w0"), net.host("w1")]);
    const from = ["--from", ...moved.map(({ http }) => http)];
    for (const name of ["n0", "n1"])
      joined.push(await joinerOf(net, name, { from: moved[0]?.http ?? "" }));
    await Promise.all(joined.map(({ host }) => host.start()));
    const refound = () =>
      net.run(
        ...["epoch", "refound", ...joined.map(({ request }) => request), "--keep", "w0", "w1"],
        ...[...signing(net), "--out", join(net.directory, "refounding"), ...from],
      );
    const refused = await refound();
    assert.notEqual(refused.code, 0);
    assert.match(refused.stderr, /w0 is running, but does not respond at .*\[\[peer\]\]/);
    await addPeers(moved);
    const done = await refound();
    assert.match(done.stdout, /the new writers are running consensus/, done.stderr);
    const after = await keysOf(...from);
    assert.equal(new Set([...before, ...after]).size, 16);
    await net.must(
      "publish",
      sampleDirectory(net),
      "after",
      "--key",
      net.testnet.publisherKey,
      ...from,
    );
  } finally {
    await Promise.all(joined.map(({ host }) => host.end("SIGKILL")));
    await net.stop();
  }
});
