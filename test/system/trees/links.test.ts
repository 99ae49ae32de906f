// Tier: ci
import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { after, before, describe, type TestContext, test } from "node:test";
import { readLink } from "../../../src/index.ts";
import { type Net, startNet } from "../../support/hosts/net.ts";
import { failureOf, newUser, outputOf } from "../../support/hosts/shell.ts";
import { passOn, serveFor } from "../../support/http/local-server.ts";
import { needTools } from "../../support/tools.ts";

describe("a link is enough to download", () => {
  let net: Net;
  let url: string;
  let identity: string;
  const link = (path: string, mirror = url): string => `${mirror}/${path}#smalti=${identity}`;
  const mountAt = (t: TestContext, prefix: string): Promise<string> =>
    serveFor(t, (request, response) => {
      if (!request.url?.startsWith(`${prefix}/`)) return void response.end("<h1>Welcome</h1>");
      request.url = request.url.slice(prefix.length);
      passOn(request, response, url);
    });

  before(async () => {
    needTools("curl");
    net = await startNet({ writers: 1, readers: 0 });
    url = net.host("w0").http;
    ({ identity } = JSON.parse(await net.must("genesis", "show", "-o", "json")));
    const sh = await newUser(net, { SMALTI_HOME: net.directory });
    await outputOf(
      sh(`mkdir -p "d/it's #1" s; echo odd > "d/it's #1/é%"; ln -s "it's #1" d/stable; ln -s a d/latest
      echo old > d/a; smalti publish d t; echo new > d/a; smalti publish d t
      echo 1 > s/first; smalti publish s snapshots`),
    );
  });
  after(() => net.stop());

  test("get, verify and ls need nothing else, and the mirror is known afterwards", async () => {
    const sh = await newUser(net);
    await outputOf(sh(`smalti get '${link("t/")}'; smalti verify t '${link("t")}'`));
    assert.match(await outputOf(sh(`smalti ls ${url}`)), /snapshots\//);
    assert.equal(await outputOf(sh(`smalti get ${url}/t/latest >&2; cat latest`)), "new\n");
    await failureOf(sh(`smalti cat '${link("@1/t/a")}' --height 2`), 2, /names height 1/);
  });

  test("the library reads what a browser gets at the same URL", async () => {
    for (const path of [
      "t/a",
      "@1/t/a",
      "@first/t/a",
      "@2999-01-01T00:00+01:00/t/a",
      "t/stable/%C3%A9%25",
    ])
      assert.equal(String(await readLink(link(path))), await (await fetch(link(path))).text());
    const stateDirectory = join(net.directory, "state");
    await Promise.all(Array.from({ length: 8 }, () => readLink(link("t/a"), { stateDirectory })));
    await assert.rejects(readLink(`${url}/t/a`), { code: "IDENTITY_UNKNOWN" });
    await assert.rejects(readLink(`${url}/t/a#smalti=${"0".repeat(64)}`), {
      code: "IDENTITY_MISMATCH",
    });
    await assert.rejects(readLink(link("t/a"), { bytesMax: 3 }), { code: "TOO_LONG" });
  });

  test("a mirror may have a prefix, but cannot pass a tree off as one", async (t) => {
    const mirror = await mountAt(t, "/pub/x");
    const refusal = String(await readLink(link("pub/x/@1/t/a", mirror)).catch(String));
    assert.match(refusal, /ambiguous/, "pub could be a tree at another height");
    assert.equal(String(await readLink(/'(.+)'/.exec(refusal)?.[1] ?? "")), "old\n");
    assert.equal(await net.must("cat", `${mirror}/pub/x/t/a`), "new\n");
    const shifted = link("snapshots/t/a", await mountAt(t, "/snapshots"));
    await assert.rejects(readLink(shifted), /ambiguous/);
    assert.match((await net.run("cat", shifted.replace(/#.*/, ""))).stderr, /snapshots is a tree/);
    assert.equal(String(await readLink(`${shifted}&base=/snapshots`)), "new\n");
  });

  test("without an identity it asks on a terminal, and fails if the identity changes", async (t) => {
    let forged: string | undefined;
    const mirror = await serveFor(t, (request, response) =>
      forged === undefined ? passOn(request, response, url) : response.end(forged),
    );
    const sh = await newUser(net);
    const cat = `"$NODE" "$MAIN" cat ${mirror}/t/a`;
    const answer = (text: string) => sh(`echo ${text} | script -qec '${cat}' /dev/null`);
    assert.equal((await answer("no")).code, 2);
    await failureOf(sh(`echo yes | ${cat}`), 2, new RegExp(`no terminal.*#smalti=${identity}`));
    assert.match(await outputOf(answer("yes")), new RegExp(`${identity}.*new`, "s"));

    const genesis = await readFile(join(net.host("w0").host.home, "config/genesis.json"), "utf8");
    forged = JSON.stringify({ ...JSON.parse(genesis), name: "other" });
    const warning = await failureOf(sh(cat), 3, /IDENTITY_CHANGED/);
    const other = `${cat}#smalti=${/[0-9a-f]{64}/.exec(warning)?.[0]}`;
    await failureOf(sh(`${other} --genesis .local/state/smalti/mirrors/*`), 3, /IDENTITY_MISMATCH/);
    assert.match((await sh(other)).stderr, /served another network before/);
    await failureOf(sh(cat), 3, /IDENTITY_CHANGED/);
  });

  test("the command in a listing downloads that directory at that height", async () => {
    const page = await (await fetch(`${url}/@1/t/`)).text();
    const command = /<kbd>(.*?)<\/kbd>/.exec(page)?.[1]?.replaceAll("&#39;", "'");
    const sh = await newUser(net);
    assert.equal(await outputOf(sh(`${command} >&2; cat t/a`)), "old\n");
  });

  test("a missing file is a page for a browser, and JSON for other clients", async () => {
    const response = await fetch(`${url}/t/<img>`, { headers: { accept: "text/html,*/*;q=0.8" } });
    assert.equal(response.status, 404);
    assert.match(await response.text(), /<h1>Not found.*\/t\/&lt;img&gt;/s);
    assert.match(await (await fetch(`${url}/t/none`)).text(), /^\{"code":"NOT_FOUND"/);
  });

  test("light takes a link, and needs no writable home", async () => {
    const sh = await newUser(net, { HOME: "/dev/null" });
    const output = await outputOf(
      sh(`exec 3< <(exec "$NODE" "$MAIN" light '${link("t")}' --listen 127.0.0.1:0)
      trap "kill $!" EXIT; read -u 3; read -u 3 _ _ _ _ _ at
      curl -s $at/a $at/; curl -sH 'Accept: text/html' $at/none`),
    );
    assert.match(output, new RegExp(`^new\n.*${link("t/")}.*<h1>Not found`, "s"));
  });

  test("after a refounding loses what the user has seen, the printed command accepts it", async () => {
    const [sh, host] = [await newUser(net), net.host("w0")];
    const whileStopped = async (script: string): Promise<void> => {
      await host.end();
      await outputOf(sh(`cd ${host.host.home}; ${script}`));
      await host.start();
      await net.agree(3);
    };
    const cat = `smalti cat '${link("t/a")}'`;
    await whileStopped("cp -a data backup");
    await outputOf(sh(`mkdir d; echo lost > d/a; smalti publish d t --home ${net.directory}`));
    await whileStopped("rm -r data; mv backup data");
    await net.must(
      "epoch",
      "refound",
      "--keep",
      "w0",
      "--although-alive",
      "--out",
      join(net.directory, "refounding"),
    );
    const advice = await failureOf(sh(cat), 1, /REFOUNDED/);
    await outputOf(sh(/smalti epoch accept[^[]*/.exec(advice)?.[0] ?? "false"));
    assert.equal(await outputOf(sh(cat)), "new\n");
  });

  test("the library does not read a file that was taken down, at any height", async () => {
    await net.must("takedown", "t/a", "--reason", "test");
    await assert.rejects(readLink(link("@2/t/a")), { code: "TAKEN_DOWN" });
  });
});
