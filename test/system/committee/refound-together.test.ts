// Tier: long
import assert from "node:assert/strict";
import { readFile, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { EpochTrust } from "../../../src/app/client/verify/index.ts";
import { loadGenesis } from "../../../src/app/host/config/index.ts";
import { freePorts } from "../../../src/app/host/setup/ports.ts";
import { Ed25519Verifier } from "../../../src/core/crypto/index.ts";
import { readRefounding, signRefounding } from "../../../src/core/proof/index.ts";
import { createKeyFile, type LoadedKey } from "../../../src/io/files/index.ts";
import { joinerOf } from "../../support/hosts/joiner.ts";
import { startNet, until } from "../../support/hosts/net.ts";
import { publishFiles } from "../../support/hosts/repute.ts";

/** One administrator's drafts that change more than the writers get no second signature, and hosts refuse a future one. */
async function refuseForgedDrafts(
  net: Awaited<ReturnType<typeof startNet>>,
  { files, keys, requests }: { files: string[]; keys: LoadedKey[]; requests: string[] },
): Promise<void> {
  const [file, signers] = [join(net.directory, "draft"), keys.map(({ signer }) => signer)];
  const make = ["epoch", "refound", ...requests, "--keep", "w0", "w1", "--out", file];
  await net.must(...make, "--sign-with", files[0] ?? "");
  const genesis = await loadGenesis(net.testnet.genesisFile);
  const trust = new EpochTrust({ network: genesis, verifier: new Ed25519Verifier() });
  await trust.advance(net.host("w0").http);
  const draft = readRefounding(trust, await readFile(file));
  assert.ok(draft.ok);
  const { refounding } = draft.value;
  const future = { ...refounding, timeMs: Date.now() + 3_600_000 };
  const alone = { ...refounding, configuration: { ...refounding.configuration, threshold: 1 } };
  const cosignKey = keys[0]?.publicKey ?? assert.fail();
  const members = refounding.configuration.members.map((one, i) =>
    i === 0 ? { ...one, cosignKey } : one,
  );
  const rekeyed = { ...refounding, configuration: { ...refounding.configuration, members } };
  for (const [forged, reason] of [
    [rekeyed, /differs from the one that your arguments make: in the writers, their order or keys/],
    [alone, /differs from the one that your arguments make/],
    [future, /in the future/],
  ] as const) {
    await writeFile(file, signRefounding(forged, signers.slice(0, 1)));
    const ran = await net.run("epoch", "refound", "--sign", file, "--sign-with", files[1] ?? "");
    assert.match(ran.stderr, reason);
  }
  await writeFile(file, signRefounding(refounding, signers.slice(0, 1)));
  const unasked = await net.run("epoch", "refound", "--sign", file, "--sign-with", files[1] ?? "");
  assert.match(unasked.stderr, /writer w0 at .*trust the document's author.*Sign it.*not signed/s);
  await writeFile(file, signRefounding(future, signers));
  const ran = await net.run("epoch", "refound", "--sign", file, "--sign-with", files[1] ?? "");
  assert.match(ran.stderr, /in the future.*REFUSED/s);
}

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
    await refuseForgedDrafts(net, { files, keys, requests: joined.map(({ request }) => request) });
    const ports = await freePorts(3);
    const at = new Date(Date.now() + 12_000).toISOString();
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
    const again = ["--sign", join(net.directory, "0.refounding"), "--sign-with", files[0] ?? ""];
    assert.match((await net.run("epoch", "refound", ...again)).stdout, /accepts it/);
    await publishFiles(net, "demo", { "a.txt": "after\n" });
  } finally {
    await Promise.all(joined.map(({ host }) => host.end("SIGKILL")));
    await net.stop();
  }
});
