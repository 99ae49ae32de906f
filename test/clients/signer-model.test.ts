// Tier: ci
// Random sequences of the commands that choose or use a repository's GnuPG key.
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { Prng } from "../../src/core/base/index.ts";
import { must, put } from "../support/clients/ecosystem.ts";
import { type Gpg, gpgAt } from "../support/clients/gpg.ts";
import { debOf, rpmOf } from "../support/clients/package-files.ts";
import { newUser, outputOf } from "../support/hosts/shell.ts";
import { useSoleWriter } from "../support/hosts/sole-writer.ts";
import { draws } from "../support/scope.ts";
import { needTools, runTool } from "../support/tools.ts";

const keys = ["first@example.org", "second@example.org"] as const;
const suites = ["stable", "testing"];

describe("whatever is done, every index has the signature of the key that was chosen last", () => {
  const { at, net } = useSoleWriter();
  let gpg: Gpg;
  let shell: Awaited<ReturnType<typeof newUser>>;
  before(async () => {
    needTools("reprepro", "createrepo_c", "rpmbuild", "gpg");
    gpg = await gpgAt(at("gpg"));
    for (const key of keys) await gpg.run("--quick-gen-key", key, "ed25519");
    shell = await newUser(net(), { SMALTI_HOME: net().directory, GNUPGHOME: at("gpg") });
    await put(
      at("apt/conf/distributions"),
      `Codename: stable\nArchitectures: amd64\nComponents: main\nSignWith: ${keys[0]}\n`,
    );
    await put(at("old.deb"), debOf("old", "1", { fields: "Section: misc\nPriority: optional\n" }));
    await outputOf(shell(`reprepro -b ${at("apt")} includedeb stable ${at("old.deb")}`));
    await put(at("rpm/old.rpm"), await rpmOf(at("build"), "old"));
    await put(at("new.rpm"), await rpmOf(at("build"), "new"));
    await must("createrepo_c", [at("rpm")]);
    await gpg.run("-u", keys[0], "--armor", "--detach-sign", at("rpm/repodata/repomd.xml"));
  });
  after(() => gpg?.stopAgent());

  /** Returns the signer of each index that the tree has. */
  async function signers(tree: string): Promise<readonly string[]> {
    const found: string[] = [];
    for (const [index, signature] of [
      ...suites.map((suite) => [`dists/${suite}/Release`, ".gpg"]),
      ["repodata/repomd.xml", ".asc"],
    ]) {
      const url = `${net().host("w0").http}/${tree}/${index}`;
      const text = await fetch(url);
      await put(at("index"), await text.text());
      if (!text.ok) continue;
      await put(at("index.sig"), await (await fetch(url + signature)).text());
      const verify = [
        "--homedir",
        at("gpg"),
        "--status-fd",
        "1",
        "--verify",
        at("index.sig"),
        at("index"),
      ];
      found.push(
        /GOODSIG \w+ (\S+)/.exec((await runTool("gpg", verify)).stdout)?.[1] ?? `nobody: ${index}`,
      );
    }
    return found;
  }

  for (let seed = 1; seed <= draws(1, 2, 40); seed++)
    test(`seed ${seed}`, async () => {
      const [random, tree, story] = [new Prng(seed), `t${seed}`, [] as string[]];
      const pick = <T>(all: readonly T[]): T => all[random.below(all.length)] ?? assert.fail();
      const heights: number[] = [];
      let chosen: string = keys[0];
      const type = async (command: string, key = chosen): Promise<boolean> => {
        const { code, stdout, stderr } = await shell(
          `SMALTI_GPG_KEY=${key} smalti ${command} -o json`,
        );
        story.push(`${key}: ${command} → ${code} ${stderr}`);
        if (code === 0) heights.push(JSON.parse(stdout).height);
        return code === 0;
      };
      assert.ok(await type(`repo adopt ${at(pick(["apt", "rpm"]))} ${tree}`), story.join("\n"));
      for (let step = 0; step < 16; step++) {
        const [key, suite] = [pick(keys), pick(suites)];
        await put(at("new.deb"), debOf("new", `${step}`));
        const choice = `repo set ${tree} --gpg-key ${key}`;
        const command = pick([
          choice,
          choice,
          `repo set ${tree} --no-gpg-key`,
          `repo adopt ${at(pick(["apt", "rpm"]))} ${tree} ${pick(["", "", "--no-gpg-key"])}`,
          `add ${tree} ${at("new.deb")} --suite ${suite}`,
          `add ${tree} ${at("new.rpm")}`,
          `rm ${tree}/${pick([`dists/${suite}`, "repodata"])} --max-delete 100%`,
          `rollback ${tree} ${pick(heights)} --max-delete 100%`,
        ]);
        // Some jobs still have the other key.
        const hasSucceeded = await type(command, random.below(4) === 0 ? key : chosen);
        if (hasSucceeded && command === choice) chosen = key;
        const found = await signers(tree);
        // Without any index, nothing keeps the key from being retired.
        if (hasSucceeded && command.endsWith("--no-gpg-key") && found.length === 0) break;
        assert.deepEqual(
          found,
          found.map(() => chosen),
          story.join("\n"),
        );
      }
      assert.ok(heights.length >= 3, story.join("\n"));
    });
});
