// Tier: ci
import assert from "node:assert/strict";
import { existsSync } from "node:fs";
import { appendFile, mkdir, readdir, readFile, rm } from "node:fs/promises";
import { join } from "node:path";
import { after, before, describe, type TestContext, test } from "node:test";
import { aptBelow } from "../support/clients/apt.ts";
import { must, put } from "../support/clients/ecosystem.ts";
import { type Gpg, gpgAt } from "../support/clients/gpg.ts";
import { controlOf, debOf, rpmOf } from "../support/clients/package-files.ts";
import { assertShown, Page } from "../support/clients/page.ts";
import { dnfBelow } from "../support/clients/system-packages.ts";
import { failureOf, newUser, outputOf } from "../support/hosts/shell.ts";
import { useSoleWriter } from "../support/hosts/sole-writer.ts";
import { passOn, serveFor } from "../support/http/local-server.ts";
import { needTools, runTool } from "../support/tools.ts";

const page = new Page("docs/guides/moving-in.md");
const keyName = "archive@example.org";

describe(page.path, { concurrency: false }, () => {
  const { at, net } = useSoleWriter();
  let gpg: Gpg;
  let shell: Awaited<ReturnType<typeof newUser>>;
  before(async () => {
    needTools(
      "reprepro",
      "aptly",
      "createrepo_c",
      "dnf",
      "rpmbuild",
      "gpg",
      "gpgv",
      "dpkg-shlibdeps",
    );
    gpg = await gpgAt(at("gpg"));
    await gpg.run("--quick-gen-key", keyName, "rsa2048");
    await put(at("old.asc"), await gpg.run("--armor", "--export", keyName));
    shell = await newUser(net(), { SMALTI_HOME: net().directory, GNUPGHOME: at("gpg") });
  });
  after(() => gpg?.stopAgent());
  const run = (...lines: readonly string[]): Promise<string> => outputOf(shell(lines.join("\n")));

  /** The old address serves a directory, until the tree takes its place. */
  async function oldAddress(t: TestContext, directory: string, tree: string) {
    const site = { url: "", hasMoved: false };
    site.url = await serveFor(t, (request, response) => {
      const path = decodeURIComponent(request.url ?? "");
      if (site.hasMoved)
        return passOn(
          Object.assign(request, { url: `/${tree}${request.url}` }),
          response,
          net().host("w0").http,
        );
      readFile(join(directory, path)).then(
        (bytes) => response.end(bytes),
        () => response.writeHead(404).end(),
      );
    });
    return site;
  }

  /** An apt with `demo` 0.1 installed. `upgrade` returns the version that it has afterwards. */
  async function aptUser(name: string, sources: string, keyring = at("old.asc")) {
    const flags = await aptBelow(at(name), sources.replaceAll("KEY", `[signed-by=${keyring}]`), {
      "APT::Architecture": "amd64",
    });
    const apt = async (...args: string[]): Promise<void> => {
      const { code, stdout, stderr } = await runTool("apt-get", [...flags, ...args], {
        cwd: at(name, "out"),
      });
      assert.deepEqual([code, stderr], [0, ""], stdout);
    };
    let version = "0.1";
    const upgrade = async (): Promise<string> => {
      await put(at(name, "status"), `Status: install ok installed\n${controlOf("demo", version)}`);
      await apt("update");
      await apt("upgrade", "--yes", "--download-only");
      const files = await readdir(at(name, "cache/archives"));
      version =
        files
          .sort()
          .findLast((file) => file.startsWith("demo_"))
          ?.split("_")[1] ?? version;
      return version;
    };
    return { apt, upgrade };
  }

  async function repreproArchive(home: string): Promise<void> {
    const suite = (codename: string, alias: string): string =>
      `Codename: ${codename}\nSuite: ${alias}\nOrigin: Acme\nLabel: Acme tools\nArchitectures: amd64 source\nComponents: main extra\nSignWith: yes\n`;
    await put(
      join(home, "archive/conf/distributions"),
      `${suite("bookworm", "stable")}\n${suite("trixie", "testing")}`,
    );
    for (const version of ["1.0", "2.0", "3.0"])
      await put(
        join(home, `demo_${version}_all.deb`),
        debOf("demo", version, { fields: "Section: misc\nPriority: optional\n" }),
      );
    await put(
      join(home, "src/debian/control"),
      "Source: src\nSection: misc\nPriority: optional\nMaintainer: T <t@example.invalid>\n\nPackage: src\nArchitecture: all\nDescription: x\n",
    );
    await put(join(home, "src/debian/source/format"), "3.0 (native)\n");
    await put(
      join(home, "src/debian/changelog"),
      "src (1.0) stable; urgency=low\n\n  * x\n\n -- T <t@example.invalid>  Mon, 01 Jan 2024 00:00:00 +0000\n",
    );
    await run(
      "dpkg-source -b src",
      "reprepro -b archive includedeb bookworm demo_1.0_all.deb",
      "reprepro -b archive includedeb trixie demo_2.0_all.deb",
      "reprepro -b archive -C extra -S misc -P optional includedsc bookworm src_1.0.dsc",
      "reprepro -b archive createsymlinks",
    );
  }

  test("apt keeps upgrading through adoption, an upload, a promotion, pruning and a new key", async (t) => {
    const home = (await run("pwd")).trim();
    await repreproArchive(home);
    const site = await oldAddress(t, join(home, "archive"), "repo");
    const stable = await aptUser(
      "stable",
      `deb KEY ${site.url} stable main\ndeb-src KEY ${site.url} stable extra`,
    );
    const testing = await aptUser("testing", `deb KEY ${site.url} trixie main extra`);
    const versions = async (): Promise<string> =>
      `${await stable.upgrade()} ${await testing.upgrade()}`;
    assert.equal(await versions(), "1.0 2.0");
    const [variable = "", ...adoption] = page.next("adopt");
    await failureOf(shell(adoption.join()), 1, /its users trust that key/);
    // GnuPG would prefer this subkey, which the users lack.
    const [, fingerprint = ""] = /^fpr:+(\w+)/m.exec(await gpg.run("--with-colons", "-k")) ?? [];
    await gpg.run("--quick-add-key", fingerprint, "ed25519", "sign");
    assertShown(adoption, await run(variable, ...adoption));
    site.hasMoved = true;
    assert.equal(await versions(), "1.0 2.0");
    await stable.apt("source", "--download-only", "src");
    const job = page.next("job");
    await failureOf(shell(job.join()), 1, /rely on the GnuPG key/);
    await run(variable, ...job);
    await failureOf(
      shell("smalti add plain demo_1.0_all.deb --suite other\nsmalti cp plain/ repo/"),
      2,
      /lose the GnuPG key/,
    );
    assert.equal(await versions(), "1.0 3.0");
    await run(variable, ...page.next("maintain"));
    assert.equal(await versions(), "3.0 3.0");
    assert.doesNotMatch(
      await run("smalti ls repo/pool/main/d/demo 2>&1 || true", "smalti repo ls repo demo"),
      /[12]\.0/,
    );
    assert.match(
      await (await fetch(`${site.url}/dists/stable/key.asc`)).text(),
      /PUBLIC KEY BLOCK/,
    );
    await run(variable, ...page.next("both"), "smalti repo rm repo src");
    const moved = await aptUser(
      "moved",
      `deb KEY ${site.url} stable main`,
      join(home, "new-key.asc"),
    );
    assert.deepEqual([await versions(), await moved.upgrade()], ["3.0 3.0", "3.0"]);
    await put(join(home, "4.deb"), debOf("demo", "4.0"));
    await run(variable, ...page.next("retire"), "smalti add repo 4.deb");
    assert.equal(await moved.upgrade(), "4.0");
    page.assertDone();
    await put(at("old.asc"), await gpg.run("--armor", "--export", keyName));
  });

  test("the users of aptly's output notice nothing", async (t) => {
    const home = (await run("pwd")).trim();
    for (const version of ["1.0", "2.0"])
      await put(join(home, `a${version}.deb`), debOf("demo", version));
    await run(
      "aptly repo create -distribution=stable own",
      "aptly repo add own a1.0.deb",
      "aptly publish repo -architectures=amd64,arm64 -batch own",
    );
    const site = await oldAddress(t, join(home, ".aptly/public"), "aptly");
    const user = await aptUser("aptly", `deb KEY ${site.url} stable main`);
    assert.equal(await user.upgrade(), "1.0");
    await run(
      `export SMALTI_GPG_KEY=${keyName}`,
      "smalti repo adopt .aptly/public aptly",
      "smalti add aptly a2.0.deb",
    );
    site.hasMoved = true;
    assert.equal(await user.upgrade(), "2.0");
  });

  test("only what the users get today is adopted", async () => {
    const home = (await run("pwd")).trim();
    const fields = "Section: misc\nPriority: optional\n";
    for (const version of ["1.0", "2.0"])
      await put(join(home, `${version}.deb`), debOf("demo", version, { fields }));
    await put(
      join(home, "old/conf/distributions"),
      "Codename: stable\nArchitectures: amd64 arm64\nComponents: main\n",
    );
    await put(join(home, "old/public.key"), await gpg.run("--armor", "--export", keyName));
    await put(join(home, "old/passphrase.key"), "secret");
    await put(join(home, "old/own.list"), "deb https://user:secret@example.org stable main");
    const [adopt, table] = ["smalti repo adopt old exact", "old/dists/stable/main/binary-amd64"];
    await run("reprepro -b old export", "reprepro -b old -A amd64 includedeb stable 1.0.deb");
    await failureOf(shell(adopt), 1, /binary-arm64\/Packages lists another one, or none/);
    await run(
      "reprepro -b old includedeb stable 1.0.deb",
      `cp ${table}/Packages stale`,
      "reprepro -b old -A amd64 includedeb stable 2.0.deb",
    );
    await failureOf(shell(adopt), 1, /is for all architectures, but binary-\w+\/Packages lists/);
    await run("reprepro -b old includedeb stable 2.0.deb", `cp stale ${table}/Packages`, adopt);
    assert.deepEqual((await run("smalti repo ls exact")).match(/\d\.0/g)?.[0], "2.0");
    assert.deepEqual((await run("smalti ls exact")).match(/\w+\.(key|list)/g), ["public.key"]);
    assert.match(await run("smalti repo rm exact demo", `${adopt} 2>&1`), /skipped 1 that/);
    assert.doesNotMatch(await run("smalti repo ls exact"), /demo/);
    await failureOf(shell(`rm ${table}/*.gz\n${adopt}`), 1, /with the hash that its Release/);
    await put(at("sums/a.rpm"), await rpmOf(at("build"), "a"));
    await must("createrepo_c", ["--checksum", "sha512", at("sums")]);
    await run(`smalti repo adopt ${at("sums")} sums --dry-run`);
    await put(at("sums/a.rpm"), await rpmOf(at("build"), "a", "Requires: b\n"));
    await failureOf(shell(`smalti repo adopt ${at("sums")} sums`), 1, /differs from its entry/);
  });

  describe("an archive with links to its suites", () => {
    let home: string;
    const signing = `export SMALTI_GPG_KEY=${keyName}; cd linked`;
    const heightOf = async (command: string): Promise<number> =>
      JSON.parse(await run(signing, `${command} -o json`)).height;
    before(async () => {
      const plain = shell;
      shell = await newUser(net(), { SMALTI_HOME: net().directory, GNUPGHOME: at("gpg") });
      home = (await run("pwd")).trim();
      await repreproArchive(home);
      await put(join(home, "archive/GPG-KEY-acme"), await readFile(at("old.asc")));
      await put(join(home, "other.deb"), debOf("demo", "2.0", { marker: "other" }));
      shell = plain;
      await run(`ln -s ${home} linked`);
    });

    test("is not adopted with text beside its signed message", async () => {
      const file = "copy/dists/trixie/InRelease";
      for (const change of [`sed -i '1i Label: x' ${file}`, `echo 'Label: x' >> ${file}`]) {
        const adoption = `${signing}; cp -a archive/. copy; ${change}; smalti repo adopt copy no`;
        await failureOf(shell(adoption), 1, /not exactly one signed message/);
      }
      // GnuPG ends the armour's headers at a line of spaces.
      const hidden = `sed -i '2a \\ \\nOrigin: x' ${file}`;
      const adoption = `${signing}; cp -a archive/. copy; ${hidden}; smalti repo adopt copy no`;
      await failureOf(shell(adoption), 1, /no valid signature/);
    });

    test("is not adopted with a secret key behind many public ones, or to leave another index unsigned", async () => {
      const keys = `for i in $(seq 80); do cat archive/GPG-KEY-acme; done; gpg -a --export-secret-keys ${keyName}`;
      const leaking = `cp -a archive leaking; (${keys}) > leaking/backup.asc; smalti repo adopt leaking no`;
      assert.match(
        (await shell(`${signing}; ${leaking}`)).stderr,
        /backup.asc" contains an OpenPGP private key/,
      );
      await put(at("both.rpm"), await rpmOf(at("build"), "both"));
      await run(
        signing,
        "smalti repo adopt archive both",
        `smalti add both ${at("both.rpm")}`,
        "smalti key create both; smalti key sign both 'both/dists/*/Release'",
      );
      const retiring = `${signing}; smalti repo adopt archive both --no-gpg-key`;
      await failureOf(shell(retiring), 1, /nothing would sign repodata/);
    });

    test("remembers a removed suite, and the bytes of its versions", async () => {
      await run(signing, "smalti repo adopt archive gone", "smalti rm gone/dists/trixie");
      const headers = { accept: "text/html" };
      const html = await (await fetch(`${net().host("w0").http}/gone/`, { headers })).text();
      assert.match(html, /\/gone stable extra main/);
      await run(signing, "smalti repo adopt archive gone", "smalti cat gone/GPG-KEY-acme");
      assert.doesNotMatch(await run("smalti ls gone/dists"), /trixie|testing/);
      const other = `${signing}; smalti add gone other.deb --suite trixie`;
      await failureOf(shell(other), 9, /once was in trixie/);
      const again = `${signing}; smalti repo set gone --origin New; smalti repo adopt archive gone`;
      await failureOf(shell(again), 2, /Origin of bookworm is "New" here/);
    });

    test("returns with its key and its fields, although a job has written meanwhile", async () => {
      const url = `${net().host("w0").http}/back`;
      const user = await aptUser("back", `deb KEY ${url} stable main`);
      const height = await heightOf("smalti repo adopt archive back");
      assert.equal(await user.upgrade(), "1.0");
      for (const between of [
        "smalti add back demo_3.0_all.deb --suite bookworm",
        `smalti rollback back/GPG-KEY-acme ${height}; smalti rollback back/pool/extra ${height}`,
      ]) {
        await run(
          signing,
          "smalti rm back --max-delete 100%",
          between,
          `smalti rollback back ${height}`,
        );
        assert.equal(await user.upgrade(), "1.0");
        assert.equal((await fetch(`${url}/dists/stable/key.asc`)).status, 200);
      }
    });
  });

  test("no index that lacks a valid signature is signed unnoticed, whatever the options", async () => {
    await put(at("any/a.rpm"), await rpmOf(at("build"), "a"));
    await must("createrepo_c", ["--simple-md-filenames", at("any")]);
    const repomd = at("any/repodata/repomd.xml");
    const states = {
      signed: () => gpg.run("--yes", "-u", keyName, "--armor", "--detach-sign", repomd),
      foreign: () => gpg.run("--yes", "-u", "staging@", "--armor", "--detach-sign", repomd),
      expired: async () => {
        const past = [
          "--faked-system-time",
          `${Math.floor(Date.now() / 1000) - 2 * 86_400}`,
          "--ignore-time-conflict",
        ];
        await gpg.run(
          ...past,
          "--default-sig-expire",
          "1d",
          "--yes",
          "-u",
          keyName,
          "--armor",
          "--detach-sign",
          repomd,
        );
      },
      changed: () => appendFile(repomd, "\n"),
      unsigned: () => rm(`${repomd}.asc`),
    };
    const adopt = (tree: string, option: string) =>
      shell(`SMALTI_GPG_KEY=${keyName} smalti repo adopt ${at("any")} ${tree} ${option}`);
    await states.signed();
    await gpg.run("--quick-gen-key", "staging@example.org", "ed25519");
    await outputOf(adopt("keyed", ""));
    await run("smalti key create any", "smalti key sign any writers/repodata/repomd.xml");
    const cases = ["new", "keyed", "writers"].flatMap((tree) =>
      ["", `--gpg-key ${keyName}`, "--no-gpg-key"].map((option) => [tree, option] as const),
    );
    for (const [state, enter] of Object.entries(states)) {
      await enter();
      for (const [tree, option] of cases) {
        const { code, stderr } = await adopt(tree, `${option} --dry-run`);
        const story = `${state} archive into ${tree} ${option}: ${stderr}`;
        const willBeSigned = tree !== "new" || option.startsWith("--gpg-key");
        const isAnyKey = tree !== "keyed" && option === "--no-gpg-key";
        if (state === "changed" || state === "expired" || (state === "foreign" && !isAnyKey))
          assert.match(stderr, /no valid signature/, story);
        else if (state !== "unsigned") assert.doesNotMatch(stderr, /no (valid )?signature/, story);
        else if (tree === "keyed") assert.match(stderr, /has no signature/, story);
        else assert.equal(/gets a signature/.test(stderr), willBeSigned, story);
        if (state === "changed" || (state === "unsigned" && tree === "keyed"))
          assert.equal(code, 1, story);
      }
    }
  });

  test("dnf keeps its key and its groups", async (t) => {
    await mkdir(at("rpms"));
    await put(at("rpms/Packages/old.rpm"), await rpmOf(at("build"), "old"));
    await put(at("new.rpm"), await rpmOf(at("build"), "new", "Requires: old\n"));
    await put(
      at("comps.xml"),
      "<comps><group><id>tools</id><name>Tools</name><packagelist><packagereq>old</packagereq></packagelist></group></comps>",
    );
    await must("createrepo_c", ["-g", at("comps.xml"), at("rpms")]);
    await gpg.run("--armor", "--detach-sign", at("rpms/repodata/repomd.xml"));
    const site = await oldAddress(t, at("rpms"), "rpms");
    const flags = await dnfBelow(at("dnf"));
    await put(
      at("dnf/yum.repos.d/a.repo"),
      `[a]\nname=a\nbaseurl=${site.url}\ngpgcheck=0\nrepo_gpgcheck=1\ngpgkey=file://${at("old.asc")}\n`,
    );
    const dnf = (...args: string[]): Promise<string> =>
      must("dnf", [...flags, "--refresh", "-y", ...args]);
    await dnf("makecache");
    await run(
      `export SMALTI_GPG_KEY=${keyName}`,
      `smalti repo adopt ${at("rpms")} rpms`,
      `smalti add rpms ${at("new.rpm")}`,
    );
    site.hasMoved = true;
    await dnf("install", "new");
    assert.ok(existsSync(at("dnf/root/opt/old")));
    assert.match(await dnf("group", "list"), /Tools/);
    const cut = `for f in ${at("rpms")}/repodata/*comps*; do echo > $f; done`;
    await failureOf(shell(`${cut}\nsmalti repo adopt ${at("rpms")} cut`), 1, /differs from its/);
  });
});
