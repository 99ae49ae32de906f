import assert from "node:assert/strict";
import { readFile, rm } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { freePorts } from "../../../src/app/host/setup/ports.ts";
import { createKeyFile, type LoadedKey } from "../../../src/io/files/index.ts";
import { joinerOf } from "../../support/hosts/joiner.ts";
import { startNet, until } from "../../support/hosts/net.ts";
import { publishFiles } from "../../support/hosts/repute.ts";

test("three administrators refound a network together, without a file from hand to hand", async () => {
  const net = await startNet({ writers: 4, readers: 1 });
  const joined: Awaited<ReturnType<typeof joinerOf>>[] = [];
  try {
    await publishFiles(net, "demo", { "a.txt": "before\n" });
    const files = [0, 1, 2].map((i) => join(net.directory, `admin-${i}.json`));
    const keys: LoadedKey[] = [];
    for (const file of files) keys.push(await createKeyFile(file, "administrator"));
    const all = ["--administrator", ...keys.map(({ publicKey }) => publicKey), "--threshold", "2"];
    const signed = ["--sign-with", net.testnet.administratorKey, ...files];
    await net.must("epoch", "administrators", ...all, ...signed);
    await net.must("epoch", "end", "--sign-with", net.testnet.administratorKey);
    for (const name of ["w2", "w3"]) {
      await net.host(name).end("SIGKILL");
      await rm(net.host(name).host.home, { recursive: true });
    }
    for (const name of ["n0", "n1"])
      joined.push(await joinerOf(net, name, { from: net.host("r0").http }));
    await Promise.all(joined.map(({ host }) => host.start()));
    const ports = await freePorts(3);
    const at = new Date(Date.now() + 8000).toISOString();
    const ran = await Promise.all(
      files.map((file, i) => {
        const others = keys.flatMap(({ publicKey }, other) =>
          other === i ? [] : [`${publicKey}@http://127.0.0.1:${ports[other]}`],
        );
        return net.run(
          ...["epoch", "refound", ...joined.map(({ request }) => request), "--keep", "w0", "w1"],
          ...["--sign-with", file, "--with", ...others, "--at", at, "--round", "1s"],
          ...["--listen", `127.0.0.1:${ports[i]}`, "--out", join(net.directory, `${i}.refounding`)],
        );
      }),
    );
    for (const { code, stdout, stderr } of ran) {
      assert.equal(code, 0, stderr);
      assert.match(stdout, /accepts it/);
    }
    const hosts = [net.host("w0"), net.host("w1"), ...joined.map(({ host }) => host)];
    const isAnew = async (): Promise<boolean> =>
      (await Promise.all(hosts.map((one) => one.tryStatus()))).every((one) => one?.epoch === 2);
    await until(isAnew, 30_000, "all writers are in the new epoch");
    // An administrator whose command is slower sends the document when the hosts have gone on already.
    const body = await readFile(join(net.directory, "0.refounding"));
    const headers = { "content-type": "application/octet-stream" };
    const url = `${net.host("w0").http}/.smalti/v1/refounding`;
    assert.equal((await fetch(url, { method: "POST", headers, body })).status, 200);
    await publishFiles(net, "demo", { "a.txt": "after\n" });
  } finally {
    await Promise.all(joined.map(({ host }) => host.end("SIGKILL")));
    await net.stop();
  }
});
