// Tier: long
import assert from "node:assert/strict";
import { existsSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { shellQuote } from "../../../src/core/base/index.ts";
import { main } from "../../support/cli.ts";
import { put } from "../../support/clients/ecosystem.ts";
import { hintsIn, sourceHints } from "../../support/hints.ts";
import { anyPorts, Serving } from "../../support/hosts/serving.ts";
import { runTool } from "../../support/tools.ts";

/** Complete commands that need a situation which this network lacks, or that do not end. */
const needsMore =
  /^(init|start|light|demo|console|key$|split|blobs migrate|log (append|tail)|epoch (refound$|resume|upgrade))/;

describe("the next steps that messages offer run in a shell as they are printed", () => {
  const work = mkdtempSync(join(tmpdir(), "smalti-hints-"));
  const home = "the host's $home";
  const inHome = `--home ${shellQuote(home)}`;
  let serving: Serving;

  /** Runs `smalti LINE`, and returns all that it prints. */
  async function type(line: string, succeeds = true): Promise<string> {
    const env = { PATH: process.env["PATH"], HOME: work, NO_COLOR: "1" };
    const args = ["-c", `exec "$0" "$1" ${line} 2>&1`, process.execPath, main];
    const { code, stdout } = await runTool("sh", args, { cwd: work, env });
    assert.equal(code === 0, succeeds, `smalti ${line}\n${stdout}`);
    return stdout;
  }

  /** Returns the offered command that begins with these words. */
  function offered(output: string, start: string): string {
    const lines = hintsIn(output).map(({ words }) => words.join(" "));
    return lines.find((line) => line.startsWith(start)) ?? assert.fail(`${start}: ${output}`);
  }

  before(async () => {
    await put(join(work, "site/f"), "text\n");
    serving = new Serving(work, ["site", "--home", home, ...anyPorts]);
    await serving.link();
  });
  after(async () => {
    await serving.stop();
    rmSync(work, { recursive: true, force: true });
  });

  test("downloading what is served", async () => {
    await type(`${offered(serving.output, "get")} copy`);
    assert.ok(existsSync(join(work, "copy/f")));
  });

  test("from a missing home to a host", async () => {
    const missing = await type("start --home 'a new $home'", false);
    const created = await type(offered(missing, "init"));
    assert.match(await type(offered(created, "start"), false), /a new \$home.*GENESIS_MISSING/);
  });

  test("from a missing key to signatures", async () => {
    const show = `key show k --as log ${inHome}`;
    const created = await type(offered(await type(show, false), "key create"));
    await type(
      offered(created, "key sign").replace("TREE/PATH", "site/f").replace("FORMAT", "ssh"),
    );
    await type(offered(await type(show, false), "key sign"));
    await type(show);
  });

  test("keeping a right that has a wildcard", async () => {
    const [key] = /[0-9a-f]{64}/.exec(await type("keys gen publisher --out guest")) ?? [];
    await type(`publisher grant ${key} 'si*' ${inHome}`);
    await type(offered(await type(`publisher grant ${key} other ${inHome}`), "publisher grant"));
    assert.match(await type(`publisher ls ${inHome}`), /si\*/);
  });

  test("withdrawing and lifting an embargo", async () => {
    const publish = `publish site later --embargo ${new Date(Date.now() + 3_600_000).toISOString()} ${inHome}`;
    await type(offered(await type(publish), "embargo withdraw"));
    const embargoed = await type(publish);
    await type(offered(embargoed, "embargo lift"));
    await type(offered(embargoed, "why"));
  });

  test("the commands without placeholders in all messages", async () => {
    const lines = sourceHints().flatMap(({ words, isMention }) =>
      isMention ? [] : words.join(" "),
    );
    const complete = new Set(lines.filter((line) => !/[A-Z]/.test(line) && !needsMore.test(line)));
    assert.ok(complete.size > 15, [...complete].join());
    for (const line of complete) await type(`${line} ${inHome}`);
  });

  test("a founder's loopback address is reported, with a command that changes it", async () => {
    await type("init --role writer --moniker first --home founder -o json >founder.json");
    const warning = await type("genesis make --name n --writer founder.json");
    assert.match(warning, /link address of first is loopback/);
    await type(
      `${offered(warning, "member describe").replace("HOST:PORT", "127.0.0.2:1")} ${inHome}`,
    );
  });
});
