// Tier: ci
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { describe, test } from "node:test";
import { main } from "../../support/cli.ts";
import { smalti } from "../../support/hosts/net.ts";

describe("the first words that somebody types", () => {
  const typos = [
    { args: ["publsh"], wrong: "unknown command 'publsh'", meant: "publish", help: "smalti" },
    {
      args: ["publish", "--dry-rnu", "docs", "handbook"],
      wrong: "unknown option '--dry-rnu'",
      meant: "--dry-run",
      help: "smalti publish",
    },
    {
      args: ["member", "sing"],
      wrong: "unknown command 'sing'",
      meant: "sign",
      help: "smalti member",
    },
  ];
  for (const { args, wrong, meant, help } of typos)
    test(`smalti ${args.join(" ")}: the error, a suggestion, and where the help is`, async () => {
      assert.deepEqual(await smalti(args), {
        code: 2,
        stdout: "",
        stderr: `error: ${wrong}\n(Did you mean ${meant}?)\nfor help: ${help} --help\n`,
      });
    });

  test("the help lists commands under headings, the everyday ones first", async () => {
    const { code, stdout } = await smalti(["help", "all"]);
    assert.equal(code, 0);
    const headings = stdout.match(/^[A-Z].*:$/gm);
    assert.deepEqual(headings?.slice(0, 3), ["Everyday commands:", "Trees:", "Hosts:"]);
    assert.match(stdout, /^Hosts:\n {2}demo .*/m);
    const plain = await smalti([]);
    assert.deepEqual(
      [plain.code, plain.stderr],
      [2, (await smalti(["--help"])).stdout],
      "without a verb, the help too",
    );
  });

  test("the help of a verb has its options, however it is asked for", async () => {
    const asked = [
      ["help", "publish"],
      ["publish", "--help"],
    ];
    const answers = await Promise.all(asked.map((args) => smalti(args)));
    for (const { code, stdout } of answers) assert.match(`${code} ${stdout}`, /^0 .*--max-delete/s);
  });

  test("help, version and usage errors load little code, and so take little time", () => {
    const files = new Map<string, number>();
    const load = (name: string): void => {
      if (files.has(name)) return;
      const code = readFileSync(join(dirname(main), name), "utf8");
      files.set(name, code.length);
      for (const [, next = ""] of code.matchAll(/\b(?:import|from) ?"\.\/([^"]+)"/g)) load(next);
    };
    load("main.js");
    const total = (): number => [...files.values()].reduce((sum, size) => sum + size, 0);
    assert.ok(total() < 12_000, `--version loads ${total()} bytes`);
    load("run.js");
    // The argument parser is most of it. The whole client would be a megabyte.
    assert.ok(files.size > 1 && total() > 50_000, "the imports were found");
    assert.ok(total() < 120_000, `${total()} bytes in ${[...files.keys()].join(", ")}`);
  });
});
