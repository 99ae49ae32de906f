// Tier: ci
import assert from "node:assert/strict";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { put } from "../support/clients/ecosystem.ts";
import { follow, Page } from "../support/clients/page.ts";
import { Machines, type Terminal } from "../support/hosts/machines.ts";
import { needTools } from "../support/tools.ts";

describe("the commands of the guides print what their pages show", () => {
  const work = mkdtempSync(join(tmpdir(), "smalti-guides-"));
  let machines: Machines;
  let terminal: Terminal;
  const at = (path: string): string => join(terminal.directory, path);
  const replacing = (commands: readonly string[], from: string, to: string): readonly string[] =>
    commands.map((command) => command.replaceAll(from, to));

  before(async () => {
    needTools("ip", "bash", "curl");
    machines = await Machines.start(work, ["alone"]);
    terminal = machines.terminal("alone", "maintainer");
    await follow(terminal, [
      "smalti testnet --writers 4 --readers 0 -o net",
      "for h in w0 w1 w2 w3; do smalti start --home net/$h 2>net/$h.log & done",
      "export SMALTI_HOME=$PWD/net && smalti status --wait && cp net/keys/*.json .",
    ]);
  });
  after(async () => {
    await machines?.stop();
    rmSync(work, { recursive: true, force: true });
  });

  test("docs/guides/takedown.md", async () => {
    const page = new Page("docs/guides/takedown.md");
    await put(at("site/config/.env"), "secret");
    await follow(terminal, ["smalti publish site site", ...page.next(), ...page.next()]);
    await follow(terminal, [
      ...page.next(),
      'smalti cat site/config/.env || : # wait for "secret"',
    ]);
    page.assertDone();
  });

  test("docs/guides/embargo.md", async () => {
    const page = new Page("docs/guides/embargo.md");
    await put(at("dist/app.tar"), "the release");
    const soon = new Date(Date.now() + 2 * 86_400_000).toISOString().slice(0, 10);
    const sealing = await follow(terminal, replacing(page.next(), "2027-06-05", soon));
    const [, ID = ""] = /embargo lift (\w+)/.exec(sealing) ?? [];
    await follow(terminal, page.next(), { ID });
    await follow(terminal, ['smalti cat mytree/app.tar || : # wait for "the release"']);
    page.assertDone();
  });

  test("docs/guides/import.md", async () => {
    const page = new Page("docs/guides/import.md");
    for (const name of ["a.csv", "b.csv"]) await put(at(`2026/${name}`), name);
    const [, source = ""] =
      /'(http[^#]+)#/.exec(await follow(terminal, ["smalti publish 2026 2026"])) ?? [];
    await follow(terminal, replacing(page.next(), "https://data.example/2026/", source));
    // These name public servers. Each kind has tests of its own.
    page.next("kinds");
    page.assertDone();
  });

  test("docs/operating/keys.md: a key is split and joined", async () => {
    await follow(terminal, new Page("docs/operating/keys.md").next());
    const [restored, original] = ["restored", "administrator"].map(
      (name) => JSON.parse(readFileSync(at(`${name}.json`), "utf8")).seed,
    );
    assert.equal(restored, original);
  });

  test("docs/operating/monitor.md: a writer is down", async () => {
    await follow(terminal, ["kill $!; wait $!", ...new Page("docs/operating/monitor.md").next()]);
  });
});
