// Tier: long
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import {
  fetchPendingBuilds,
  probePendingBuilds,
} from "../../src/app/client/builders/pending-builds.ts";
import { sha256Text } from "../../src/core/crypto/index.ts";
import { createKeyFile, Ed25519Verifier, loadGenesis, verifyReceipt } from "../../src/index.ts";
import { assertShown, Page } from "../support/clients/page.ts";
import { type Net, type Ran, startNet } from "../support/hosts/net.ts";
import { failureOf, newUser, outputOf } from "../support/hosts/shell.ts";
import { passOn, serveFor } from "../support/http/local-server.ts";
import { writeFiles } from "../support/local-files.ts";
import { needTools } from "../support/tools.ts";

describe("a release needs two of three builders", () => {
  let net: Net;
  const keys: Record<string, string> = {};
  const at = (path: string): string => join(net.directory, path);
  const server = (): string => net.host("w0").http;
  const pending = async (): Promise<readonly { readonly record: string }[]> =>
    JSON.parse(await (await fetch(`${server()}/.smalti/v1/pending`)).text()).pending;
  const publish = (
    who: string,
    platform: string,
    content: string,
    ...flags: string[]
  ): Promise<Ran> => {
    // Too large to be sent before the writer has said what it lacks.
    const files = { "app.tar": content.repeat(10_000), notes: "n" };
    const directory = writeFiles(at(`${who}-${content}`), files);
    return net.run("publish", directory, `app/${platform}`, "--key", at(`${who}.json`), ...flags);
  };

  before(async () => {
    needTools("minisign", "bash");
    net = await startNet({ writers: 1, readers: 0, jointKeys: true });
    for (const name of ["ann", "ben", "cem"])
      keys[name.toUpperCase()] = (await createKeyFile(at(`${name}.json`), "publisher")).publicKey;
  });
  after(() => net.stop());

  test("docs/guides/builders.md: minisign accepts equal builds, and one changed byte is named", async () => {
    const page = new Page("docs/guides/builders.md");
    const shell = await newUser(net, { SMALTI_HOME: net.directory });
    const run = async (who: string): Promise<Ran> => {
      const commands = page.next(who);
      const script = ['cd "$SMALTI_HOME"', ...commands].join("\n");
      const ran = await shell(script.replace(/ANN|BEN|CEM/g, (name) => keys[name] ?? ""));
      if (who === "first" || who === "second") assertShown(commands, ran.stdout + ran.stderr);
      return ran;
    };
    for (const name of ["ann-out", "ben-out"])
      writeFiles(at(name), { "app.tar": "v1", notes: "n" });
    await outputOf(run("administrator"));
    await failureOf(run("first"), 1, /APPROVAL_NEEDED/);
    const waiting = await pending();
    await failureOf(
      publish("cem", "linux", "v2"),
      3,
      /in:\s+"linux\/app.tar"\s+nothing was signed/,
    );
    assert.deepEqual(await pending(), waiting);
    assert.equal((await fetch(`${server()}/app/linux/app.tar`)).status, 404);
    await failureOf(publish("cem", "mac", "wrong"), 1, /APPROVAL_NEEDED/);
    await net.must("publish", at("ann-out"), "another-height");
    const output = (await outputOf(run("second"))) + (await outputOf(run("user")));
    const names = `${keys["ANN"]?.slice(0, 16)}, ${keys["BEN"]?.slice(0, 16)}`;
    assert.equal(output.split(names).length - 1, 4, output);
    page.assertDone();
  });

  test("the builders in a receipt cannot be changed", async () => {
    const trust = {
      network: await loadGenesis(at("genesis.json")),
      verifier: new Ed25519Verifier(),
    };
    const receipt = JSON.parse(readFileSync(at("receipt.json"), "utf8"));
    const { ANN, BEN, CEM } = keys;
    const verdicts = [[ANN, BEN], [ANN], [ANN, CEM], [ANN, BEN, CEM], ["x"], null].map(
      (claimed) =>
        verifyReceipt(trust, { ...receipt, builders: { ...receipt.builders, keys: claimed } }).ok,
    );
    assert.deepEqual(verdicts, [true, false, false, false, false, false]);
  });

  test("a list that labels a wrong build as the right one gets no approval", async (t) => {
    await failureOf(publish("ann", "mac", "right", "--propose"), 1, /APPROVAL_NEEDED/);
    const [wrong, right] = await pending();
    const liar = await serveFor(t, (request, response) => {
      if (!request.url?.includes("/pending")) return passOn(request, response, server());
      response.end(JSON.stringify({ pending: [{ ...right, record: wrong?.record }] }));
    });
    await failureOf(publish("ben", "mac", "right", "--from", liar), 3, /BUILD_DIFFERS/);
    assert.deepEqual(await pending(), [wrong, right]);
  });

  test("one writer of four can neither hide an update nor replay one", async (t) => {
    const network = await loadGenesis(at("genesis.json"));
    const trust = {
      network: { ...network, faults: { ...network.faults, f: 1 } },
      verifier: new Ed25519Verifier(),
    };
    const [replayed, real] = await pending();
    const writers = await Promise.all(
      [replayed, real, real, real].map((row) =>
        serveFor(t, (_, response) => response.end(JSON.stringify({ pending: [row] }))),
      ),
    );
    const builds = await fetchPendingBuilds({ trust, writers, tree: "app" });
    assert.deepEqual(
      builds.map(({ record }) => record.publisher),
      [keys["ANN"]],
    );
  });

  test("a record that one writer of four lists costs a publisher no work", async (t) => {
    const network = await loadGenesis(at("genesis.json"));
    const verifier = new Ed25519Verifier();
    const verify = t.mock.method(verifier, "verify");
    const trust = { network: { ...network, faults: { ...network.faults, f: 1 } }, verifier };
    // The fourth writer never responds, so the liar is in every quorum.
    const writers = await Promise.all(
      [await pending(), [], [], undefined].map((rows) =>
        serveFor(t, (_, response) => rows && response.end(JSON.stringify({ pending: rows }))),
      ),
    );
    const target = { trust, writers, tree: "app" };
    assert.equal(await probePendingBuilds(target, t.signal)(), false);
    assert.deepEqual(await fetchPendingBuilds(target), []);
    assert.equal(verify.mock.callCount(), 0);
  });

  test("a wrong builder does not block the other two", async () => {
    const { builders, uploadedBytes } = JSON.parse(
      await outputOf(publish("ben", "mac", "right", "-o", "json")),
    );
    assert.deepEqual([builders, uploadedBytes], [[keys["ANN"], keys["BEN"]], 0]);
  });

  test("builders that submit without seeing each other agree, and leave nothing pending", async (t) => {
    const earlier = await pending();
    await failureOf(publish("ann", "mac", "next"), 1, /APPROVAL_NEEDED/);
    let requests = 0;
    const late = await serveFor(t, (request, response) => {
      if (request.url?.includes("/pending") && requests++ === 0) response.end('{"pending":[]}');
      else passOn(request, response, server());
    });
    assert.match(await outputOf(publish("cem", "mac", "next", "--from", late)), /builders: /);
    assert.deepEqual(await pending(), earlier);
  });

  test("an approval of taken-down content is refused, and works again after a lift", async () => {
    await failureOf(publish("ann", "mac", "leak"), 1, /APPROVAL_NEEDED/);
    const digest = sha256Text("leak".repeat(10_000));
    const asAdministrator = ["--reason", "a test", "--sign-with", at("keys/administrator.json")];
    await net.must("takedown", digest, ...asAdministrator);
    await failureOf(publish("cem", "mac", "leak"), 10, /TAKEN_DOWN/);
    await net.must("gc", "--home", at("w0"));
    await net.must("takedown", "lift", digest, ...asAdministrator);
    assert.match(await outputOf(publish("cem", "mac", "leak")), /builders: /);
  });

  test("find does not credit a file to the builders of another height", async (t) => {
    const { height } = JSON.parse(await net.must("ls", "-o", "json"));
    const liar = await serveFor(t, (request, response) => {
      if (!request.url?.includes("/places")) return passOn(request, response, server());
      response.end(JSON.stringify({ places: [{ path: "app/linux/app.tar", from: height }] }));
    });
    assert.doesNotMatch(await net.must("find", at("ann-out/app.tar"), "--from", liar), /builders/);
  });
});
