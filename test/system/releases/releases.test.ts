// Tier: ci
import assert from "node:assert/strict";
import { mkdir, mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { fileURLToPath } from "node:url";
import { npmOf } from "../../support/clients/package-files.ts";
import { type Net, type Ran, smalti, startNet } from "../../support/hosts/net.ts";
import { jsonSurface } from "../../support/surface.ts";
import { runTool } from "../../support/tools.ts";

const programs = new URL("../../../../test/system/releases/programs/", import.meta.url);

/** What the program of each release prints: the same as with that release. */
const expected: Readonly<Record<string, unknown>> = {
  dfc8607: {
    receipt: "published",
    files: ["a.txt"],
    entry: "file",
    exported: 1,
    isNewest: true,
    messages: ["one", "two"],
    fetched: "text",
    rule: ["three", 1, 0, true, 1],
    page: ["three", 1, 1],
    isCopyAnother: true,
    refused: "GENESIS_MALFORMED",
  },
  "72dbc73": {
    isNewest: true,
    leaf: "file",
    checked: true,
    register: "value",
    messages: ["once"],
    network: [1, "pbft", 0],
  },
  e2358df: { messages: ["one", "two"], isSigned: true, isProven: false },
  b51a3d6b: {
    outcomes: ["published", "published"],
    isUnchanged: true,
    path: "a.txt",
    copy: "text",
    isLookedUp: true,
    isInOrder: true,
    quorum: "none",
  },
  "0.4.0": { added: 1, withheld: 0, versions: ["1.0.0"], exported: "text" },
};

/** The members of the JSON that a command printed, be it one value or one a line. */
function membersIn({ stdout }: Ran): readonly string[] {
  const isWhole = /^[[{][\s\S]*\n[\]}]\n$/.test(stdout);
  const values = isWhole ? [stdout] : stdout.trim().split("\n");
  const members = values.flatMap((text) => jsonSurface(JSON.parse(text)));
  return [...new Set(members)].sort();
}

describe("what was written against a release works", () => {
  let net: Net;
  let work: string;

  before(async () => {
    work = await mkdtemp(join(tmpdir(), "smalti-releases-"));
    await mkdir(join(work, "docs"));
    await writeFile(join(work, "docs", "a.txt"), "text");
    await writeFile(join(work, "thing.tgz"), npmOf("thing", "1.0.0"));
    net = await startNet({ writers: 1, readers: 1 });
  });
  after(async () => {
    await net?.stop();
    await rm(work, { recursive: true, force: true });
  });

  /** Runs a line of a script, which may end in `> FILE`, and returns the members of its JSON. */
  async function run(line: string): Promise<readonly string[]> {
    const [command = "", file] = line.split(" > ");
    const { http, home } = net.host("w0").host;
    const args = command.replace("URL", http).replace("HOST", home).split(" ").slice(1);
    const ran = await smalti(args, { home: net.directory, cwd: work });
    assert.equal(ran.code, 0, `${line}: ${ran.stderr}`);
    if (file !== undefined) await writeFile(join(work, file), ran.stdout);
    return / (-o |--)json$/.test(command) ? membersIn(ran) : [];
  }

  for (const [release, printed] of Object.entries(expected)) {
    test(`the commands of ${release} succeed, and their JSON still has every member`, async () => {
      const script = new URL(`${release}.commands`, programs);
      const lines = (await readFile(script, "utf8")).trimEnd().split("\n");
      const updated: string[] = [];
      for (const [i, line] of lines.entries()) {
        if (!line.startsWith("smalti ")) continue;
        const members = await run(line);
        const recorded = lines[i + 1] ?? "";
        const known = recorded.startsWith("  ") ? recorded.trim().split(" ") : members;
        // Each algorithm has its own parameters, and the default algorithm has none.
        const missing = known.filter(
          (one) => !members.includes(one) && !one.includes("consensus.parameters."),
        );
        assert.deepEqual(missing, [], `${line}: scripts of ${release} read these members`);
        updated.push(line, ...(known.length === 0 ? [] : [`  ${known.join(" ")}`]));
      }
      if (process.env["UPDATE"] === "1") await writeFile(script, `${updated.join("\n")}\n`);
      assert.deepEqual(lines, updated, "UPDATE=1 records the members that new commands print");
    });

    test(`the program of ${release} prints what it printed then`, async () => {
      const program = fileURLToPath(new URL(`./programs/${release}.js`, import.meta.url));
      const { genesisFile, publisherKey } = net.testnet;
      const hosts = [net.host("w0").http, net.host("r0").http];
      const files = [publisherKey, join(work, "docs"), join(work, `out-${release}`)];
      const ran = await runTool(process.execPath, [program, genesisFile, ...hosts, ...files]);
      assert.equal(ran.code, 0, ran.stderr);
      assert.deepEqual(JSON.parse(ran.stdout), printed);
    });
  }
});
