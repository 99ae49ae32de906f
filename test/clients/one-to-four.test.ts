// Tier: ci
import assert from "node:assert/strict";
import { cpSync, existsSync, mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { contentOf, put } from "../support/clients/ecosystem.ts";
import { ecosystems } from "../support/clients/ecosystems.ts";
import { follow, Page } from "../support/clients/page.ts";
import { Machines, type Terminal } from "../support/hosts/machines.ts";
import { needTools } from "../support/tools.ts";

describe("a maintainer starts alone, and adds three servers", () => {
  const work = mkdtempSync(join(tmpdir(), "smalti-growth-"));
  const joiners = ["b", "c", "d"];
  let machines: Machines;
  let first: Terminal;
  let link = "";
  const growth = new Page("docs/start/one-to-four.md");
  const operators = new Map<string, Terminal>();
  const local = (path: string): string => join(first.directory, path);

  before(async () => {
    needTools("ip", "curl", "bash", "apt-ftparchive", "gpg", "dpkg-deb", "ssh-keygen");
    machines = await Machines.start(
      work,
      ["a", ...joiners, "user"].map((name) => `${name}.example`),
    );
    first = machines.terminal("a.example", "maintainer");
    await put(local("etc/apt.conf.d/root"), 'APT::Sandbox::User "root";\n');
    await follow(first, [
      "mkdir -p etc/keyrings etc/sources.list.d cache /var/lib/dpkg && touch /var/lib/dpkg/status",
      "mount --bind etc /etc/apt && mount --bind cache /var/cache/apt",
    ]);
  });
  after(async () => {
    await machines?.stop();
    rmSync(work, { recursive: true, force: true });
  });

  async function makeUnsignedArchive(version: 1 | 2): Promise<void> {
    await ecosystems.get("apt")?.make(local("debian"), version);
    for (const name of ["key.gpg", "dists/stable/InRelease"])
      rmSync(local(`debian/${name}`), { force: true });
  }

  async function assertAptDownloads(version: 1 | 2): Promise<void> {
    await follow(first, ["apt-get download demo", "dpkg-deb -x demo_*.deb out && rm demo_*.deb"]);
    assert.ok(readFileSync(local("out/usr/share/demo/file.bin")).equals(contentOf("apt", version)));
  }

  test("docs/start/README.md: apt accepts the archive after four commands", async () => {
    const page = new Page("docs/start/README.md");
    await makeUnsignedArchive(1);
    const [serve, download] = [page.next(), page.next()];
    link = /smalti get '(.+)'/.exec(await follow(first, serve))?.[1] ?? "";
    assert.ok(link.startsWith("http://127.0.0.1:8080/debian/"), link);
    assert.doesNotMatch(await follow(first, ["ss -Hltn not src 127.0.0.1"]), /LISTEN/);
    await follow(first, download, { LINK: link });
    const signing = page.next();
    assert.equal(signing.length, 3);
    assert.match(await follow(first, signing), /first, holds the whole key/);
    await follow(first, ['curl -s 127.0.0.1:8080/debian/dists/stable/InRelease # wait for "PGP"']);
    await follow(first, page.next("user"));
    await assertAptDownloads(1);
    page.assertDone();
  });

  test("a sole writer imports a key", async () => {
    const output = await follow(first, [
      "ssh-keygen -q -t ed25519 -N '' -f old",
      "smalti key import old old",
      "smalti key sign old 'debian/dists/*/Release' --as ssh",
    ]);
    assert.match(output, /holds the whole key/);
  });

  test("docs/start/one-to-four.md", async () => {
    await follow(first, ["kill $!; wait $!"]);
    assert.doesNotMatch(await follow(first, growth.next("first")), /loopback/);
    const commands = growth.next("new");
    const prepare = async (NAME: string): Promise<void> => {
      const terminal = machines.terminal(`${NAME}.example`, "operator");
      operators.set(NAME, terminal);
      cpSync(local("genesis.json"), join(terminal.directory, "genesis.json"));
      await follow(terminal, commands, { NAME });
      cpSync(join(terminal.directory, `${NAME}.join`), local(`${NAME}.join`));
    };
    await Promise.all(joiners.map(prepare));
    assert.match(await follow(first, growth.next("first")), /first was the only writer.*once knew/);
    assert.match(await follow(first, ["smalti member ls"]), /4 writers, f = 1/);
  });

  test("serve keeps publishing, and the first link works with another host", async () => {
    await put(local("debian/news"), "grown");
    await follow(first, ['curl -s d.example:8080/debian/news # wait for "grown"']);
    const user = machines.terminal("user.example", "user");
    await follow(user, [`smalti get '${link.replace("127.0.0.1", "d.example")}' copy`]);
    assert.ok(existsSync(join(user.directory, "copy/news")));
  });

  test("without the first server, the others sign with the same keys", async () => {
    await follow(first, ['smalti key ls | grep -c " ready " # wait for "2"', "kill $!; wait $!"]);
    await makeUnsignedArchive(2);
    const release = "debian/dists/stable/Release";
    await follow(first, [
      "smalti publish debian debian",
      "sed -i s/127.0.0.1/b.example/ /etc/apt/sources.list.d/archive.list",
      `curl -s b.example:8080/${release} | cmp - ${release} && echo same || : # wait for "same"`,
      "apt-get update",
      `smalti cat ${release}.sshsig >signature && echo "old $(cat old.pub)" >signers`,
      `ssh-keygen -Y verify -f signers -I old -n file -s signature <${release}`,
    ]);
    await assertAptDownloads(2);
  });

  test("commands work on another writer, and serve moves there", async () => {
    const second = operators.get("b") as Terminal;
    assert.match(
      await follow(second, ["smalti member ls", "smalti cat debian/news", "smalti check"]),
      /4 writers.*grown.*first does not respond/s,
    );
    const key = ".smalti/config/keys/publisher.json";
    cpSync(local(key), join(second.directory, key));
    await follow(second, [
      "kill $!; wait $!",
      ...growth.next("new"),
      "echo moved >debian/news",
      'curl -s d.example:8080/debian/news # wait for "moved"',
    ]);
    growth.assertDone();
  });
});
