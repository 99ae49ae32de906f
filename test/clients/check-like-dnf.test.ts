// Tier: ci
// dnf decides which files of a repository it needs, and `check` must miss none of them.
import assert from "node:assert/strict";
import { appendFile, mkdtemp, readdir, rename } from "node:fs/promises";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { put } from "../support/clients/ecosystem.ts";
import { type Gpg, gpgAt } from "../support/clients/gpg.ts";
import { rpmOf } from "../support/clients/package-files.ts";
import { dnfBelow } from "../support/clients/system-packages.ts";
import { type Net, startNet } from "../support/hosts/net.ts";
import { serveStatic } from "../support/http/download-site.ts";
import { needTools, runTool } from "../support/tools.ts";

describe("check agrees with dnf", () => {
  let net: Net;
  let gpg: Gpg;
  const at = (...names: string[]): string => join(net.directory, "work", ...names);
  const index = (): string => at("t/el9/repodata/repomd.xml");

  before(async () => {
    needTools("gpg", "gpgv", "dnf", "createrepo_c", "rpmbuild");
    net = await startNet({ writers: 1, readers: 0 });
    gpg = await gpgAt(at("gnupg"));
    await gpg.run("--quick-gen-key", "owner@example.org", "rsa2048", "sign", "never");
    await put(at("t/RPM-GPG-KEY"), await gpg.run("--armor", "--export", "owner@"));
    await put(at("t/el9/demo.rpm"), await rpmOf(at("build"), "demo"));
    await put(at("comps.xml"), "<comps><group><id>g</id><name>g</name></group></comps>");
    await runTool("createrepo_c", ["--groupfile", at("comps.xml"), at("t/el9")]);
    await gpg.run("-ba", index());
    await net.must("publish", at("t"), "t");
  });
  after(async () => {
    await gpg?.stopAgent();
    await net?.stop();
  });

  async function dnfWorks(url: string): Promise<boolean> {
    const home = await mkdtemp(at("dnf-"));
    const flags = await dnfBelow(home);
    const repository = `[t]\nbaseurl=${url}/t/el9\nrepo_gpgcheck=1\ngpgkey=${url}/t/RPM-GPG-KEY\n`;
    await put(join(home, "yum.repos.d/t.repo"), repository);
    return (await runTool("dnf", [...flags, "-y", "makecache"])).code === 0;
  }

  test("on a static mirror that lacks any one file of the index", async (t) => {
    await net.must("export", at("www"));
    const server = await serveStatic(at("www"));
    t.after(() => server.close());
    const link = `${server.url}/t/#smalti=${(await net.host("w0").status()).group}`;
    assert.equal((await net.run("check", "--strict", link)).code, 0);
    const needed: string[] = [];
    for (const name of await readdir(at("www/t/el9/repodata"))) {
      await rename(at("www/t/el9/repodata", name), at("aside"));
      if (!(await dnfWorks(server.url))) {
        needed.push(name);
        assert.equal((await net.run("check", link)).code, 7, name);
      }
      await rename(at("aside"), at("www/t/el9/repodata", name));
    }
    assert.match(needed.join(" "), /comps/);
    assert.ok(await dnfWorks(server.url));
  });

  test("about a key file that is older than its other form", async (t) => {
    await gpg.run("--quick-gen-key", "former@example.org", "ed25519", "sign", "never");
    await put(at("keys/el9/key.asc"), await gpg.run("--armor", "--export", "former@"));
    await put(at("keys/el9/key.pub"), await gpg.run("--armor", "--export", "owner@"));
    await net.must("publish", at("keys"), "t");
    t.after(async () => {
      for (const name of ["key.asc", "key.pub"]) await net.must("rm", `t/el9/${name}`);
    });
    assert.match((await net.run("check")).stdout, /^degraded.*key.asc does not verify it/s);
  });

  test("about a signature that does not match, with the key above the repository", async () => {
    await appendFile(index(), "\n");
    await net.must("publish", at("t"), "t");
    assert.equal(await dnfWorks(net.host("w0").http), false);
    const { code, stdout } = await net.run("check");
    assert.match(stdout, /dnf refuses t\/el9\/repodata\/repomd.xml.* does not match/);
    assert.equal(code, 7);
  });

  test("and without the key, it does not call the repository healthy", async () => {
    await net.must("rm", "t/RPM-GPG-KEY");
    assert.match((await net.run("check")).stdout, /^not fully checked.*\[index-unverified/s);
  });
});
