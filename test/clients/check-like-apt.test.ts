// Tier: ci
// Generated repositories, each with one fault or none. apt decides whether they work, and `check` must agree.
import assert from "node:assert/strict";
import { appendFile, mkdir, readFile, rename, rm, symlink } from "node:fs/promises";
import { dirname, join, relative } from "node:path";
import { after, before, describe, test } from "node:test";
import { gzipSync } from "node:zlib";
import type { HealthFinding } from "../../src/app/shared/health/index.ts";
import { Prng } from "../../src/core/base/index.ts";
import { aptBelow } from "../support/clients/apt.ts";
import { put, sha } from "../support/clients/ecosystem.ts";
import { type Gpg, gpgAt } from "../support/clients/gpg.ts";
import { controlOf, debOf } from "../support/clients/package-files.ts";
import { type Net, startNet } from "../support/hosts/net.ts";
import { draws } from "../support/scope.ts";
import { seedOf } from "../support/seed.ts";
import { needTools, runTool } from "../support/tools.ts";

/** The directory of the index, that of its lists in it, and what follows the URL in a source. */
const layouts = [
  { index: "dists/s", lists: "main/binary-amd64/", source: "s main" },
  { index: "dists/s/product/7.0", lists: "main/binary-amd64/", source: "s/product/7.0 main" },
  { index: ".", lists: "", source: "./" },
  { index: "flat", lists: "", source: "flat/" },
] as const;

const faults = [
  "none",
  "expired",
  "dated ahead",
  "local time",
  "German date",
  "long weekday",
  "other signer",
  "binary signature",
  "trailing line",
  "no index",
  "no list",
  "other list",
  "only packed",
  "old packed",
  "dotted names",
  "no translation",
  "other translation",
  "no package",
  "other package",
  "dangling pool",
  "dangling suite",
] as const;

function draw(random: Prng, fault: (typeof faults)[number]) {
  const pick = <T>(items: readonly T[]): T => items[random.below(items.length)] as T;
  // Nothing shows that a flat repository was meant to have an index.
  const needsSuite = /no index|translation|suite/.test(fault);
  const layout = pick(needsSuite ? layouts.slice(0, 2) : layouts);
  return {
    fault,
    layout,
    place: pick(["", "debian/", "pub/linux/stable/debian/"]),
    hash: fault === "old packed" ? "sha256" : pick(["sha256", "sha512"]),
    keyName: pick(["key.asc", "Release.key"]),
    list: fault.endsWith("packed") ? "Packages.gz" : pick(["Packages", "Packages.gz"]),
    isInline: fault !== "binary signature" && pick([true, false]),
    linksPool: fault === "dangling pool" || pick([true, false]),
    linksSuite: fault === "dangling suite" || (layout.lists !== "" && pick([true, false])),
  };
}
type Case = ReturnType<typeof draw>;

const dates: Partial<Record<Case["fault"], string>> = {
  expired: "Valid-Until: Sat, 01 Jan 2000 00:00:00 UTC\n",
  "dated ahead": "Date: Fri, 01 Jan 2100 00:00:00 UTC\n",
  "German date": "Valid-Until: Fr, 01 Jan 2100 00:00:00 UTC\n",
  "long weekday": "Valid-Until: Friday, 01 Jan 2100 00:00:00 UTC\n",
  "local time": "Valid-Until: Fri, 01 Jan 2100 00:00:00 +0100\n",
};

/** Moves a directory, and leaves a link in its place. */
async function moveBehindLink(from: string, to: string): Promise<void> {
  await mkdir(dirname(to), { recursive: true });
  await rename(from, to);
  await symlink(relative(dirname(from), to), from);
}

describe("check agrees with apt", () => {
  let net: Net;
  let gpg: Gpg;
  const at = (...names: string[]): string => join(net.directory, "work", ...names);

  before(async () => {
    needTools("gpg", "gpgv");
    net = await startNet({ writers: 1, readers: 0 });
    gpg = await gpgAt(at("gnupg"));
    for (const name of ["owner", "other"])
      await gpg.run("--quick-gen-key", `${name}@example.org`, "ed25519", "sign", "never");
    await put(at("key.asc"), await gpg.run("--armor", "--export", "owner@"));
  });
  after(async () => {
    await gpg?.stopAgent();
    await net?.stop();
  });

  async function writeIndex(index: string, drawn: Case, packages: string): Promise<void> {
    const { fault, layout, hash, list, isInline } = drawn;
    const packed = fault === "old packed" ? `${packages}\n` : packages;
    const files: [string, Buffer][] = [
      [layout.lists + list, list.endsWith(".gz") ? gzipSync(packed) : Buffer.from(packages)],
    ];
    if (layout.lists !== "") files.push(["main/i18n/Translation-en", Buffer.from("Package: p\n")]);
    for (const [name, bytes] of files) await put(join(index, name), bytes);
    const lines = files.map(([name, bytes]) => ` ${sha(hash, bytes)} ${bytes.length} ${name}\n`);
    // apt wants the hash of the unpacked list too, but not that file.
    if (list.endsWith(".gz") && fault !== "only packed")
      lines.push(
        ` ${sha(hash, Buffer.from(packages))} ${packages.length} ${layout.lists}Packages\n`,
      );
    const listed = lines.join("").replace(/(?<= )\S+$/gm, fault === "dotted names" ? "./$&" : "$&");
    const date = fault === "dated ahead" ? "" : "Date: Sat, 01 Jan 2000 00:00:00 UTC\n";
    const head = `Suite: s\nArchitectures: amd64\nComponents: main\n${date}${dates[fault] ?? ""}`;
    if (fault === "no index") return;
    const release = join(index, "Release");
    await put(release, `${head}${hash.toUpperCase()}:\n${listed}`);
    const form = isInline
      ? ["--clearsign", "-o", join(index, "InRelease")]
      : [fault === "binary signature" ? "-b" : "-ba", "-o", `${release}.gpg`];
    await gpg.run("-u", fault === "other signer" ? "other@" : "owner@", ...form, release);
    if (fault === "trailing line")
      await appendFile(join(index, isInline ? "InRelease" : "Release.gpg"), "\n");
  }

  async function build(root: string, drawn: Case): Promise<void> {
    const { fault, layout, hash, list } = drawn;
    const [deb, index] = [debOf("p", "1"), join(root, layout.index)];
    await put(join(root, "pool/p.deb"), deb);
    await put(join(root, "pool/README"), "packages");
    await put(join(index, drawn.keyName), await readFile(at("key.asc")));
    const fields = `Filename: pool/p.deb\nSize: ${deb.length}\n${hash.toUpperCase()}: ${sha(hash, deb)}\n`;
    await writeIndex(index, drawn, controlOf("p", "1", fields));
    // A nested suite may lie in another one.
    if (layout === layouts[1] && !/index|suite/.test(fault))
      await writeIndex(join(root, "dists/s"), { ...drawn, fault: "none" }, "");
    if (drawn.linksPool) await moveBehindLink(join(root, "pool"), join(root, "store"));
    if (drawn.linksSuite) await moveBehindLink(index, join(root, "snapshots/1"));
    const paths: Readonly<Record<string, string>> = {
      list: join(index, layout.lists + list),
      translation: join(index, "main/i18n/Translation-en"),
      package: join(root, "pool/p.deb"),
      pool: join(root, "store"),
      suite: join(root, "snapshots"),
    };
    const [how, what = ""] = fault.split(" ");
    const path = paths[what];
    if (path === undefined) return;
    await (how === "other" ? appendFile(path, "\n") : rm(path, { recursive: true }));
  }

  async function aptWorks({ place, layout }: Case, home: string): Promise<boolean> {
    const source = `deb [arch=amd64 signed-by=${at("key.asc")}] ${net.host("w0").http}/t/${place} ${layout.source}`;
    const flags = await aptBelow(home, source, {
      "APT::Architecture": "amd64",
      "Acquire::Languages": "en",
      "Acquire::Check-Date": "true",
      "Acquire::Check-Valid-Until": "true",
      "Acquire::Retries": "0",
    });
    for (const args of [["update"], ["download", "p"]])
      if ((await runTool("apt-get", [...flags, ...args], { cwd: join(home, "out") })).code !== 0)
        return false;
    return true;
  }

  const random = new Prng(seedOf("check-like-apt"));
  // A third of the repositories are intact.
  const rounds = Array.from({ length: draws(1, 1, 6) }, () => faults).flat();
  for (const [i, fault] of rounds
    .flatMap((one, j) => (j % 2 ? [one] : [one, "none" as const]))
    .entries()) {
    const drawn = draw(random, fault);
    test(`${i}: ${fault}`, async () => {
      const tree = at(`tree-${i}`);
      await build(join(tree, drawn.place), drawn);
      await net.must("publish", tree, "t", "--delete", "--max-delete", "100%");
      const says = JSON.stringify(drawn);
      assert.equal(await aptWorks(drawn, at(`apt-${i}`)), fault === "none", says);
      const { stdout } = await net.run("check", "-o", "json");
      const { problems, notes } = JSON.parse(stdout) as Record<string, HealthFinding[]>;
      const alarms = [...(problems ?? []), ...(notes ?? [])].filter(
        ({ code, severity }) =>
          severity !== "note" &&
          /^(index-(refused|doubtful)|downloads-|url-|not-probed)/.test(code),
      );
      assert.equal(alarms.length === 0, fault === "none", `${says}\n${stdout}`);
    });
  }
});
