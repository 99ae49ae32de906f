// Tier: long
import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { after, before, describe, test } from "node:test";
import { type Net, type Ran, startNet, until } from "../../support/hosts/net.ts";
import { failureOf, newUser, outputOf } from "../../support/hosts/shell.ts";
import { passOn, serveFor } from "../../support/http/local-server.ts";

describe("the client in ordinary environments", () => {
  let net: Net;
  let url: string;
  let sh: (script: string) => Promise<Ran>;
  const publish = "echo x >> d/a; smalti publish d t";

  before(async () => {
    net = await startNet({ writers: 1, readers: 0 });
    url = net.host("w0").http;
    sh = await newUser(net, {
      SMALTI_GENESIS: `${net.host("w0").host.home}/config/genesis.json`,
      SMALTI_KEY: await readFile(net.testnet.publisherKey, "utf8"),
    });
    await outputOf(sh(`mkdir d; head -c ${300 * 1024 + 1} /dev/urandom > d/big; ${publish}`));
  });
  after(() => net.stop());

  test("a key comes from a pipe or a variable, and no error shows it", async () => {
    await outputOf(
      sh(`export K="$SMALTI_KEY"; unset SMALTI_KEY; mkfifo fifo
      ${publish} --key <(echo "$K"); ${publish} --key - <<< "$K"; ${publish} --key env:K
      echo "$K" > fifo & ${publish} --key fifo
      smalti epoch end --sign-with <(cat ${net.testnet.administratorKey})`),
    );
    await failureOf(sh(`${publish} --key env:UNSET`), 2, /UNSET is empty/);
    await failureOf(sh(`${publish} --key <(yes)`), 2, /more than \d+ bytes/);
    await failureOf(sh(`${publish} --key "env:$SMALTI_KEY"`), 2, /^[^{]*dollar sign[^{]*$/);
    await failureOf(sh('smalti log append --key - <<< "$SMALTI_KEY"'), 2, /both the key and/);
  });

  test("a local write error is not blamed on servers, even at the last byte", async () => {
    for (const command of ["get t/big", "cat t/big"])
      await failureOf(
        sh(`ulimit -f 300; smalti ${command}`),
        1,
        /^smalti: EFBIG.*'\/.*\n.*local file/,
      );
    await failureOf(
      sh("head -c 1023 d/big > out; ulimit -f 1; smalti cat t/a >> out"),
      1,
      /cannot write the output/,
    );
    await outputOf(sh("test ! -e big; smalti get t/big; cmp big d/big"));
  });

  test("small and large files obey the umask", async () => {
    const script = "for m in 077 002; do umask $m; smalti get t $m >&2; stat -c %a $m/*; done";
    assert.equal(await outputOf(sh(script)), "600\n600\n664\n664\n");
  });

  test("without a writable home, each command warns once", async () => {
    const { code, stderr } = await sh(
      `HOME=/dev/null; ${publish}; smalti get t copy; diff -r d copy`,
    );
    assert.deepEqual([code, stderr.match(/--state/g)?.length], [0, 2], stderr);
    await outputOf(sh(`HOME=/dev/null smalti import http ${url}/t/ imported`));
    await failureOf(sh("HOME=/dev/null smalti keys gen publisher"), 1, /with --home/);
  });

  test("a proxy's 413 names the limit to raise", async (t) => {
    const proxy = await serveFor(t, (request, response) => {
      if (request.method === "GET" || request.url?.includes("nodes"))
        return passOn(request, response, url);
      response.writeHead(413).end("<h1>Too large</h1>");
    });
    assert.match((await sh(`${publish} --from ${proxy}`)).stderr, /client_max_body_size/);
  });

  test("a publisher refuses the state from before its own update", async (t) => {
    const head = await (await fetch(`${url}/.smalti/head`)).text();
    const stale = await serveFor(t, (request, response) =>
      request.url === "/.smalti/head" ? response.end(head) : passOn(request, response, url),
    );
    await failureOf(sh(`${publish}; smalti cat t/a --from ${stale}`), 4, /ROLLED_BACK/);
  });

  test("an update warns of an embargoed release, and why reports its refusal", async () => {
    const embargo = `export TZ=CST-8; ${publish} --embargo "$(date -d '+1 hour')" -o json`;
    const lift = async (id: string): Promise<string> => {
      await outputOf(sh(`smalti embargo lift ${id}`));
      await until(
        async () => !(await (await fetch(url)).text()).includes("t~"),
        30_000,
        "the embargo has ended",
      );
      return outputOf(sh("smalti why t"));
    };
    const { id, until: end } = JSON.parse(await outputOf(sh(embargo)));
    assert.equal(Math.round((Date.parse(end) - Date.now()) / 3_600_000), 1);
    assert.match((await sh(publish)).stderr, /warning: t has an embargoed release/);
    assert.match(await lift(id), /was refused \(conflict: another update changed "a" first/);
    assert.doesNotMatch(await lift(JSON.parse(await outputOf(sh(embargo))).id), /refused/);
  });
});
