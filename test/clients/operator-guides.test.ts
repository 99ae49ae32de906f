// Tier: ci
import assert from "node:assert/strict";
import { cpSync, mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { basename, join } from "node:path";
import { after, before, describe, test } from "node:test";
import { fileURLToPath } from "node:url";
import { contentOf, put } from "../support/clients/ecosystem.ts";
import { ecosystems } from "../support/clients/ecosystems.ts";
import { debOf } from "../support/clients/package-files.ts";
import { follow, Page } from "../support/clients/page.ts";
import { Machines, type Terminal } from "../support/hosts/machines.ts";
import { needTools } from "../support/tools.ts";

const root = fileURLToPath(new URL("../../..", import.meta.url));
const readme = readFileSync(join(root, "docs/README.md"), "utf8");

/** The id of a change that waits for signatures. */
const idIn = (said: string): string => /smalti member sign (\w+)/.exec(said)?.[1] ?? "";

/** The port of a host, from the table that `smalti testnet` prints. */
const portOf = (host: string, table: string): string =>
  new RegExp(`^ ${host} .*:(\\d+) `, "m").exec(table)?.[1] ?? "";

function newcomer(): void {
  const work = mkdtempSync(join(tmpdir(), "smalti-newcomer-"));
  let machines: Machines;

  before(async () => {
    needTools("ip", "curl", "bash", "apt-ftparchive", "gpg", "dpkg-deb");
    machines = await Machines.start(work, ["readme", "start", "one-key"]);
  });
  after(async () => {
    await machines?.stop();
    rmSync(work, { recursive: true, force: true });
  });

  /** Opens a terminal in a fresh clone. */
  function clone(machine: string): Terminal {
    const terminal = machines.terminal(machine, "newcomer");
    cpSync(join(root, "docs"), join(terminal.directory, "docs"), { recursive: true });
    return terminal;
  }

  test("README.md: serve your packages", async () => {
    const page = new Page("README.md");
    const terminal = clone("readme");
    const deb = debOf("demo", "1");
    await put(join(terminal.directory, "packages/demo_1_all.deb"), deb);
    await follow(terminal, ["mkdir srv && mount --bind srv /srv", ...page.next()]);
    const [, LINK = ""] = /smalti get '(.+)'/.exec(await follow(terminal, page.next())) ?? [];
    await follow(terminal, [...page.next(), ...page.next()], { LINK });
    // The test of the package runs the demo.
    page.next();
    for (const directory of ["copy", "srv/mirror/packages"])
      assert.ok(
        readFileSync(join(terminal.directory, directory, "pool/demo/demo_1_all.deb")).equals(deb),
      );
    assert.match(
      readFileSync(join(terminal.directory, "copy/dists/stable/InRelease"), "utf8"),
      /PGP SIGNATURE/,
    );
    await follow(terminal, ["kill $!; wait"]);
    page.assertDone();
  });

  test("docs/start/local-network.md", async () => {
    const page = new Page("docs/start/local-network.md");
    const terminal = clone("start");
    const hosts = await follow(terminal, page.next());
    for (const _ of [1, 2, 3]) await follow(terminal, page.next());
    const output = await follow(terminal, page.next(), { PORT: portOf("r1", hosts) });
    assert.equal(
      output.split(readme).length - 1,
      2,
      `curl prints the page, also through light: ${output}`,
    );
    await follow(terminal, page.next());
    const liars = await follow(terminal, page.next());
    await follow(terminal, page.next(), { PORT: portOf("r1", liars) });
    page.assertDone();
  });

  test("docs/guides/threshold-signing.md", async () => {
    const page = new Page("docs/guides/threshold-signing.md");
    const terminal = machines.terminal("one-key", "newcomer");
    const { directory } = terminal;
    await ecosystems.get("apt")?.make(join(directory, "debian"), 1);
    for (const signature of ["key.gpg", "dists/stable/InRelease"])
      rmSync(join(directory, "debian", signature));
    // This machine has its own packages.
    await put(join(directory, "etc/apt.conf.d/root"), 'APT::Sandbox::User "root";\n');
    await follow(terminal, [
      "mkdir -p etc/keyrings etc/sources.list.d cache /var/lib/dpkg && touch /var/lib/dpkg/status",
      "mount --bind etc /etc/apt && mount --bind cache /var/cache/apt",
    ]);
    const [testnet = "", ...rest] = page.next();
    assert.equal(rest.length, 9, "there are ten commands");
    const table = await follow(terminal, [testnet]);
    await follow(terminal, rest, { PORT: portOf("w2", table) });
    await follow(terminal, ["dpkg-deb -x demo_*.deb unpacked"]);
    const file = readFileSync(join(directory, "unpacked/usr/share/demo/file.bin"));
    assert.ok(file.equals(contentOf("apt", 1)));

    await follow(terminal, page.next());
    const old = "ssh-keygen -q -t ed25519 -N '' -f old.key";
    await follow(terminal, [old, ...page.next("administrator")]);
    page.assertDone();
  });
}

function operators(): void {
  const work = mkdtempSync(join(tmpdir(), "smalti-operators-"));
  const packageFile = "debian/pool/main/h/hello/hello_2.10-3_amd64.deb";
  /** Machine → the terminal in which its operator works. */
  const at = new Map<string, Terminal>();
  let machines: Machines;
  let administrator: Terminal;
  let second: Terminal;
  let publisher: Terminal;
  let user: Terminal;

  before(async () => {
    needTools("ip", "curl", "bash");
    const aliases: Record<string, string> = { mirror: "mirror-a.example", a: "mirror-b.example" };
    const names = ["a", "b", "c", "d", "mirror", "new", "e", "f", "office"];
    machines = await Machines.start(
      work,
      names.map((name) => `${name}.example ${aliases[name] ?? ""}`),
    );
    for (const name of names) at.set(name, machines.terminal(`${name}.example`, "operator"));
    administrator = machines.terminal("office.example", "administrator");
    second = machines.terminal("office.example", "second");
    publisher = machines.terminal("office.example", "publisher");
    user = machines.terminal("office.example", "user");
  });
  after(async () => {
    await machines?.stop();
    rmSync(work, { recursive: true, force: true });
  });

  function on(machine: string): Terminal {
    const terminal = at.get(machine);
    assert.ok(terminal, machine);
    return terminal;
  }

  /** People send one another a file. */
  function send(file: string, from: Terminal, ...to: readonly Terminal[]): void {
    for (const { directory } of to)
      cpSync(join(from.directory, file), join(directory, file), { force: true });
  }

  /** Creates a key, and returns what the command prints for others. */
  async function keyOf(person: Terminal, commands: readonly string[]): Promise<string> {
    const [key] = /[0-9a-f]{64}/.exec(await follow(person, commands)) ?? [];
    assert.ok(key);
    return key;
  }

  const each = (names: readonly string[], commands: readonly string[]): Promise<unknown> =>
    Promise.all(names.map((name) => follow(on(name), commands, { NAME: name })));

  test("docs/start/four-machines.md", async () => {
    const page = new Page("docs/start/four-machines.md");
    const writers = ["a", "b", "c", "d"];
    await each(writers, page.next("writer"));
    for (const name of ["b", "c", "d"]) send(`${name}.json`, on(name), on("a"));
    const KEY = await keyOf(administrator, page.next("administrator"));
    await follow(on("a"), page.next("writer"), { NETWORK: "example", KEY });
    const others = ["b", "c", "d", "mirror", "new", "e", "f"].map(on);
    send("genesis.json", on("a"), ...others, administrator, second, publisher, user);
    await each(writers, page.next("writer"));
    const granted = await keyOf(administrator, page.inText("smalti keys gen publisher"));
    const output = await follow(administrator, page.next("administrator"), { KEY: granted });
    assert.match(output, /^hello$/m);
    page.assertDone();
  });

  test("docs/operating/install.md: a reader joins", async () => {
    const page = new Page("docs/operating/install.md");
    // The test of the Debian package installs it, and runs the service.
    for (const _ of [1, 2, 3, 4]) page.next("debian");
    await follow(on("mirror"), page.next("reader"));
    page.assertDone();
  });

  test("docs/guides/publish.md", async () => {
    const page = new Page("docs/guides/publish.md");
    await put(join(publisher.directory, packageFile), "a package");
    const KEY = await keyOf(publisher, page.next("publisher"));
    await follow(administrator, page.next("administrator"), { KEY });
    for (const _ of [1, 2]) await follow(publisher, page.next("publisher"));
    page.assertDone();
  });

  test("docs/guides/verified-downloads.md", async () => {
    const page = new Page("docs/guides/verified-downloads.md");
    await follow(on("mirror"), ["smalti status --wait --home /var/lib/smalti/mirror"]);
    for (const _ of [1, 2, 3]) await follow(user, page.next("user"));
    assert.equal(readFileSync(join(user.directory, basename(packageFile)), "utf8"), "a package");
    page.assertDone();
    const named = `http://127.0.0.1:8888/@release-1/${packageFile}`;
    await follow(user, [`curl -s ${named} # wait for "a package"`]);
  });

  test("docs/operating/monitor.md: an audit", async () => {
    const audit = new Page("docs/operating/monitor.md").inText("smalti audit");
    await follow(user, ["export SMALTI_GENESIS=$PWD/genesis.json", ...audit]);
  });

  test("docs/operating/configure.md: retention", async () => {
    const page = new Page("docs/operating/configure.md");
    const [, heights = "", monthly = ""] = page.find(/`\[retain\] (.+?)` with `(.+?)`/);
    const HOME = "/var/lib/smalti/mirror";
    const settings = `printf '%s\\n' [retain] '${heights}' '${monthly}' >>${HOME}/config/config.toml`;
    const restart = ["kill $!; wait", `smalti start --home ${HOME}`];
    await follow(on("mirror"), [
      settings,
      ...page.next(),
      ...restart,
      `smalti status --wait --home ${HOME}`,
    ]);
    await follow(on("mirror"), page.inText("smalti gc"), { HOME });
  });

  /** Damages a file of a host, does what the page says about the error at the next start, and starts the host. */
  async function remedy(machine: string, file: string, sign: string): Promise<void> {
    const terminal = on(machine);
    const home = `/var/lib/smalti/${machine}`;
    const start = `smalti start --home ${home}`;
    const damage = `echo "this is damage, not data" | dd of=${home}/${file} conv=notrunc`;
    await follow(terminal, ["kill $!; wait", damage]);
    const { code, said } = await terminal.type(start);
    assert.ok(code !== 0 && said().toLowerCase().includes(sign.toLowerCase()), said());
    const [, part = ""] = new Page("docs/operating/troubleshooting.md").find(
      new RegExp(`^\\|.*${sign}.*(?:Remove|Move) \`(.+?)\``, "m"),
    );
    await follow(terminal, [`rm -r ${home}/${part}`, start]);
    await follow(terminal, [`smalti status --wait --home ${home}`]);
  }

  test("docs/operating/troubleshooting.md: damaged hosts return as the page says", async () => {
    await remedy("mirror", "data/state/data.mdb", "STORAGE_STATE_CORRUPT");
    await remedy("b", "data/log/00000000.log", "STORAGE_LOG_CORRUPT");
  });

  test("docs/operating/replace-a-host.md", async () => {
    const page = new Page("docs/operating/replace-a-host.md");
    await follow(on("new"), page.next("new"));
    send("new.join", on("new"), administrator);
    const said = await follow(administrator, page.next("administrator"));
    const writers = said.slice(said.lastIndexOf("node key")).matchAll(/^ (\w+) /gm);
    assert.deepEqual(
      [...writers].map(([, name]) => name),
      ["a", "b", "c", "new"],
    );
    page.assertDone();
    await machines.turnOff("d.example");
  });

  test("docs/operating/leaked-key.md", async () => {
    const page = new Page("docs/operating/leaked-key.md");
    await put(join(publisher.directory, "bad/virus"), "by the thief");
    await follow(publisher, ["smalti publish bad debian --key publisher.json"]);
    const stolen = await keyOf(publisher, ["cat publisher.json"]);
    const NEW = await keyOf(publisher, page.inText("smalti keys gen publisher"));
    const TREE = "debian";
    await follow(administrator, page.next("administrator"), { KEY: stolen, NEW, TREE });
    // Two grants and the tree `files` precede the first update of `debian`.
    const log = await follow(publisher, page.next("publisher"), { TREE, H: "4" });
    assert.match(log, /1 deleted/);
    const rotate = new Page("docs/operating/keys.md").inText("smalti member rotate-keys");
    await follow(administrator, rotate);

    const KEY = await keyOf(administrator, ["cat administrator.json"]);
    const other = await keyOf(second, ["smalti keys gen administrator --out mine.json"]);
    const waits = await follow(administrator, page.next("administrator"), { KEY, NEW: other });
    await follow(second, page.next("second administrator"), { ID: idIn(waits) });
    await follow(administrator, page.next("administrator"));
    page.assertDone();
  });

  test("docs/operating/disaster-recovery.md", async () => {
    const page = new Page("docs/operating/disaster-recovery.md");
    for (const name of ["c", "new"]) await machines.turnOff(`${name}.example`);
    await each(["e", "f"], page.next("new"));
    for (const to of [administrator, second])
      for (const name of ["e", "f"]) send(`${name}.join`, on(name), to);
    const said = await follow(administrator, page.next("administrator"));
    const [, FILE = ""] = /\/([^/]+) needs 1 more signature/.exec(said) ?? [];
    send(FILE, administrator, second);
    await follow(second, page.next("second administrator"), { FILE });
    const waits = await follow(administrator, page.next("administrator"));
    const sign = new Page("docs/operating/keys.md").inText("smalti member sign");
    await follow(second, sign, { ID: idIn(waits) });
    page.assertDone();

    await put(join(publisher.directory, "good/later"), "after the loss");
    const publish = "smalti publish good debian --key new.json --from http://e.example:8080";
    await follow(publisher, [publish]);
  });
}

// The two share nothing, and each leaves a core idle for much of the time.
describe("the commands for operators work as they are written", { concurrency: 2 }, () => {
  const inOrder = { concurrency: 1 };
  describe("a newcomer follows the first pages on one machine", inOrder, newcomer);
  describe("operators run a network on machines of their own", inOrder, operators);
});
