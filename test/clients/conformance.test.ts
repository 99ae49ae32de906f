// Tier: ci
import assert from "node:assert/strict";
import { mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { fileURLToPath } from "node:url";
import { cases, staticCases, testClient } from "../../testing/clients/index.ts";
import { main } from "../support/cli.ts";
import { isLong } from "../support/scope.ts";
import { needPythonPackage, runTool } from "../support/tools.ts";

const python = fileURLToPath(new URL("../../../docs/spec/client.py", import.meta.url));
const programOf = (name: string): string =>
  fileURLToPath(new URL(`../support/clients/${name}.js`, import.meta.url));
const names = Object.values(cases).flatMap((group) => group.map(({ name }) => name));
const staticNames = ["Static mirrors", "Directories", "The age of the state"].flatMap(
  (about) => staticCases()[about]?.map(({ name }) => name) ?? [],
);

/** Starting a program for each case takes long, so each case is for one client. A long run tries all with each. */
const some =
  (every: number, from: number) =>
  (name: string, among = names): boolean =>
    isLong || among.indexOf(name) % every === from;

describe("clients that trust no server", () => {
  before(() => needPythonPackage("cryptography"));

  for (const [client, command, isChosen] of [
    ["smalti cat", [process.execPath, main, "cat"], some(4, 0)],
    ["smalti light", [process.execPath, programOf("light-get")], some(4, 1)],
    ["smalti/client", [process.execPath, programOf("page-get")], some(4, 3)],
    ["docs/spec/client.py", ["python3", python], some(4, 2)],
  ] as const) {
    test(`${client} takes what is right, and refuses all else`, async () => {
      const findings = await testClient(command, { only: isChosen });
      assert.ok(findings.length > 10);
      const wrong = findings.filter(({ fault }) => fault !== undefined);
      assert.deepEqual(wrong, []);
    });

    test(`${client} does the same with static mirrors`, async () => {
      const findings = await testClient(command, {
        isStatic: true,
        only: (name) => isChosen(name, staticNames),
      });
      assert.ok(findings.length > 3);
      assert.deepEqual(
        findings.filter(({ fault }) => fault !== undefined),
        [],
      );
    });
  }
});

/** What a careless client leaves out, and the case that notices it. */
const careless: readonly (readonly [find: string, put: string, noticed: string])[] = [
  ["hashlib.sha256(data).digest() == digest", "True", "one byte is changed"],
  [
    "return Committee(group, 0, n - f - c,",
    "return Committee(group, 0, n - f - c - 1,",
    "two of three signatures needed",
  ],
  ["times[signer] = at", "times[str(len(times))] = at", "one writer signed three times"],
  ["and signed(key, message, blob[12:])", "", "the signatures of another checkpoint"],
  ["and signed(key, message, blob[12:])", "", "one writer signed for the others"],
  ["and signed(key, message, blob[12:])", "", "the times of the signatures are changed"],
  ["and signed(key, message, blob[12:])", "", "the former committee signs for the new one"],
  [
    'require(root_above(leaf, index, size, hashes) == root, "the state is not in the log")',
    "",
    "a state that is not in the log",
  ],
  ['and state == tagged("state", body)', "", "another state than the log names"],
  ["require(index == size - 1", "require(True", "an older state under the newest checkpoint"],
  ["time.time() - confirmed < AGE_MAX_S", "True", "nobody confirmed the state for a week"],
  [
    "reverse=True)[by.quorum - 1]",
    "reverse=True)[0]",
    "only one writer confirmed the state this week",
  ],
  [
    'known = {tagged("node", node): node for node in nodes}',
    'known = type("Any", (), {"__contains__": lambda s, r: True, "__getitem__": lambda s, r, i=iter(nodes): next(i)})()',
    "a directory that names another content",
  ],
  [
    'known = {tagged("node", node): node for node in nodes}',
    'known = type("Any", (), {"__contains__": lambda s, r: True, "__getitem__": lambda s, r, i=iter(nodes): next(i)})()',
    "a directory from which the name is missing",
  ],
  [
    'require(named == tagged("configuration", configuration)',
    "require(True",
    "the new committee is not the one in the log",
  ],
  [
    "size, root, _ = certified(now, note)\n    require(index == size - 2",
    "size, root = log_in(note)\n    require(index == size - 2",
    "two of three signatures needed end an epoch",
  ],
  [
    '            print(f"{server}: {error!r}"',
    "            if getattr(error, 'code', 0) == 404: return 1\n            print(f\"{server}: {error!r}\"",
    "“not found” without a proof",
  ],
  ["late * RATE_MIN", "0", "a byte a second"],
  [">= now.threshold", ">= 1", "one of two administrators needed named a new committee"],
];

describe("a client that leaves out a check", () => {
  let work: string;
  before(async () => {
    needPythonPackage("cryptography");
    work = await mkdtemp(join(tmpdir(), "smalti-careless-"));
  });
  after(() => rm(work, { recursive: true, force: true }));

  for (const [i, [find, put, noticed]] of careless.entries())
    test(`is noticed: ${noticed}`, async () => {
      const right = await readFile(python, "utf8");
      assert.ok(right.includes(find), `client.py has ${find}`);
      const file = join(work, `${i}.py`);
      await writeFile(
        file,
        right.replaceAll(find, () => put),
      );
      const [found] = await testClient(["python3", file], {
        only: (name) => name === noticed,
        timeoutMs: 12_000,
      });
      assert.ok(found?.fault !== undefined, `${noticed}: nobody noticed it`);
    });
});

test("client.py refuses a key or an R of small order, whatever its library says", async () => {
  needPythonPackage("cryptography");
  const script = `
import runpy, sys
from unittest.mock import Mock
signed = runpy.run_path(sys.argv[1])["signed"]
signed.__globals__["Ed25519PublicKey"] = Mock()
base = bytes.fromhex("58" + "66" * 31)
eight = "c7176a703d4dd84fba3c0b760d10670f2a2053fa2c39ccc64ec7fd7792ac037a"
small = ["01" + "00" * 31, "ec" + "ff" * 31, "ed" + "ff" * 30 + "7f", eight]
pairs = [(base, base)] + [pair for one in map(bytes.fromhex, small) for pair in [(one, base), (base, one)]]
print("".join(str(int(signed(key, b"", r + bytes(32)))) for key, r in pairs))
`;
  const { stdout } = await runTool("python3", ["-c", script, python]);
  assert.equal(stdout.trim(), "100000000");
});
