// Tier: ci
import assert from "node:assert/strict";
import { type ChildProcess, spawn } from "node:child_process";
import { mkdir, mkdtemp, readFile, rm, symlink, writeFile } from "node:fs/promises";
import { Socket } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { after, before, test } from "node:test";
import { fileURLToPath } from "node:url";
import { endChild, endsWithUs } from "../../support/children.ts";
import { type Net, startNet } from "../../support/hosts/net.ts";
import { runTool } from "../../support/tools.ts";

const root = fileURLToPath(new URL("../../../..", import.meta.url));
const page = join(root, "docs/guides/library.md");

/** Returns the code that the page shows under a file name. */
async function blockOf(name: string): Promise<string> {
  const text = await readFile(page, "utf8");
  const begin = text.indexOf(`\`\`\`js ${name}\n`);
  assert.ok(begin >= 0, `the page has ${name}`);
  const from = text.indexOf("\n", begin) + 1;
  return text.slice(from, text.indexOf("\n```", from) + 1);
}

/** A running copy of the program on the page. */
class Store {
  readonly #child: ChildProcess;
  readonly #lines: AsyncIterator<string>;
  errors = "";

  constructor(directory: string, args: readonly string[]) {
    const child = spawn(process.execPath, ["store.mjs", ...args], { cwd: directory });
    endsWithUs(child);
    // The test waits for its answers.
    if (child.stdout instanceof Socket) child.stdout.ref();
    child.stderr.on("data", (text: Buffer) => {
      this.errors += text.toString();
    });
    this.#child = child;
    this.#lines = createInterface({ input: child.stdout })[Symbol.asyncIterator]();
  }

  /** Sends a command. Returns the answer. */
  async ask(command: string): Promise<string> {
    this.#child.stdin?.write(`${command}\n`);
    const { value, done } = await this.#lines.next();
    if (done === true) throw new Error(`the program ended:\n${this.errors}`);
    return value;
  }

  kill(): Promise<void> {
    return endChild(this.#child, "SIGKILL");
  }
}

let net: Net;
let work: string;
before(async () => {
  net = await startNet({ writers: 4, readers: 1, liars: new Map([["r0", "corrupt"]]) });
  work = await mkdtemp(join(tmpdir(), "smalti-library-"));
  await mkdir(join(work, "node_modules"));
  await symlink(root, join(work, "node_modules", "smalti"));
});
after(async () => {
  await net?.stop();
  await rm(work, { recursive: true, force: true });
});

test("the program in docs/guides/library.md survives kill -9 of a host and of itself, and a liar", async () => {
  await writeFile(join(work, "store.mjs"), await blockOf("store.mjs"));
  const servers = [net.host("r0"), ...net.writers].map(({ http }) => http);
  const { genesisFile, publisherKey } = net.testnet;
  const storeAt = (file: string): Store =>
    new Store(work, [genesisFile, publisherKey, file, ...servers]);

  const store = storeAt("one.json");
  assert.match(await store.ask("set colour blue"), /^colour is set by message 0$/);
  assert.match(store.errors, new RegExp(`refused ${servers[0]}`));
  await net.host("w1").end("SIGKILL");
  assert.match(await store.ask("set colour dark green"), /^colour is set by message 1$/);
  assert.equal(await store.ask("get colour"), "colour = dark green");
  await store.kill();

  const again = storeAt("one.json");
  assert.equal(await again.ask("get colour"), "colour = dark green", "it is saved");
  assert.match(await again.ask("set shape round"), /^shape is set by message 2$/);
  await again.kill();

  const other = storeAt("two.json");
  assert.match(await other.ask("set size 7"), /^size is set by message 3$/);
  for (const [name, value] of [
    ["colour", "dark green"],
    ["shape", "round"],
    ["size", "7"],
  ])
    assert.equal(await other.ask(`get ${name}`), `${name} = ${value}`, "another copy has the same");
  await other.kill();
});

test("the test in docs/guides/library.md passes", async () => {
  const program = await blockOf("store.test.mjs");
  await writeFile(join(work, "store.test.mjs"), program);
  const { code, stdout, stderr } = await runTool(process.execPath, ["--test", "store.test.mjs"], {
    cwd: work,
    env: { ...process.env, NODE_TEST_CONTEXT: undefined },
  });
  assert.equal(code, 0, `${stdout}${stderr}`);
  assert.match(stdout, /pass 1/);
});

test("the example in docs/guides/library.md reads a file from a link", async () => {
  const directory = await mkdtemp(join(work, "linked-"));
  await writeFile(join(directory, "a"), "linked");
  await net.must("publish", directory, "linked");
  await net.agree(JSON.parse(await net.must("ls", "-o", "json")).height);
  const { link } = JSON.parse(await net.must("genesis", "show", "-o", "json"));
  await writeFile(join(work, "read.mjs"), await blockOf("read.mjs"));
  const ran = await runTool(process.execPath, ["read.mjs", link.replace("#", "linked/a#")], {
    cwd: work,
  });
  assert.equal(ran.stdout, "linked", ran.stderr);
  await writeFile(join(work, "download.mjs"), await blockOf("download.mjs"));
  const saved = await runTool(
    process.execPath,
    [join(work, "download.mjs"), link.replace("#", "linked#")],
    { cwd: directory },
  );
  assert.equal(saved.stdout, "1 files, 0 taken down\n", saved.stderr);
  for (const path of ["copy/a", "www/linked/a"])
    assert.equal(await readFile(join(directory, path), "utf8"), "linked");
});
