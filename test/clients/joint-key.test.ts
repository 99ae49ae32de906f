// Tier: long
import assert from "node:assert/strict";
import { mkdir, readFile, rm, writeFile } from "node:fs/promises";
import { basename, join } from "node:path";
import { after, before, describe, test } from "node:test";
import { put } from "../support/clients/ecosystem.ts";
import { ecosystems } from "../support/clients/ecosystems.ts";
import { joinerOf } from "../support/hosts/joiner.ts";
import { type HostProcess, type Net, startNet, until } from "../support/hosts/net.ts";
import { isLong } from "../support/scope.ts";
import { needing, needTools, runTool, type Tool } from "../support/tools.ts";

const tools: readonly Tool[] = [
  ...(["gpg", "gpgv", "sqv", "minisign", "signify-openbsd", "ssh-keygen", "nix"] as const),
];

/** Pattern of the files that the writers sign, and further arguments of `smalti key sign`. */
const rules: readonly (readonly string[])[] = [
  ["signed/dists/*/Release"],
  ["signed/**/*.iso", "--as", "minisign"],
  ["signed/*.tar", "--as", "ssh"],
  ["cache/*.narinfo"],
];

/** Program → its command for a directory with the signed files and the public keys. */
const checks: Readonly<Record<string, readonly string[]>> = {
  "gpgv InRelease": ["gpgv", "--keyring", "KEYS/key.gpg", "dists/stable/InRelease"],
  "gpgv Release.gpg": [
    ...["gpgv", "--keyring", "KEYS/key.gpg"],
    ...["dists/stable/Release.gpg", "dists/stable/Release"],
  ],
  sqv: ["sqv", "--keyring", "KEYS/key.asc", "dists/stable/Release.gpg", "dists/stable/Release"],
  minisign: ["minisign", "-Vm", "deep/er/disk.iso", "-p", "KEYS/key.pub"],
  signify: ["signify-openbsd", "-V", "-p", "KEYS/sums.pub", "-x", "sums.sig", "-m", "sums"],
  ssh: [
    "sh",
    "-c",
    "ssh-keygen -Y verify -f KEYS/allowed -I archive -n file -s a.tar.sshsig < a.tar",
  ],
};
/** The signed file that each of them reads. */
const signedBy: Readonly<Record<string, string>> = {
  "gpgv InRelease": "dists/stable/InRelease",
  "gpgv Release.gpg": "dists/stable/Release",
  sqv: "dists/stable/Release",
  minisign: "deep/er/disk.iso",
  signify: "sums",
  ssh: "a.tar",
};

describe("a key that the writers hold together", needing(...tools), () => {
  let net: Net;
  let generation = 0;
  const joiners: HostProcess[] = [];
  const present = (): readonly HostProcess[] =>
    [...net.writers, ...joiners].filter((one) => one.isRunning);
  const from = (): string[] => ["--from", ...present().map(({ http }) => http)];
  const admin = (): string[] => ["--sign-with", net.testnet.administratorKey, ...from()];
  const keys = (): string => join(net.directory, "public-keys");

  before(async () => {
    needTools(...tools);
    net = await startNet({ writers: 4, readers: 1, jointKeys: true });
    await net.must("key", "create", "archive", ...admin());
    for (const rule of rules) await net.must("key", "sign", "archive", ...rule, ...admin());
    // A key with a signify rule gets no other format.
    await net.must("key", "create", "sums", ...admin());
    await net.must("key", "sign", "sums", "signed/sums", "--as", "signify", ...admin());
    await mkdir(keys());
    const show = async (form: string, file: string, name = "archive"): Promise<void> =>
      writeFile(join(keys(), file), await net.must("key", "show", name, "--as", form));
    await show("signify", "sums.pub", "sums");
    await show("openpgp", "key.asc");
    await show("minisign", "key.pub");
    await show("ssh", "allowed");
    const armoured = join(keys(), "key.asc");
    const binary = [
      "--homedir",
      keys(),
      "--output",
      join(keys(), "key.gpg"),
      "--dearmor",
      armoured,
    ];
    assert.equal((await runTool("gpg", binary)).code, 0);
  });
  after(async () => {
    await Promise.all(joiners.map((one) => one.end("SIGKILL")));
    await net?.stop();
  });

  /** Publishes new files, and returns a directory with what readers get. */
  async function published(): Promise<string> {
    const source = join(net.directory, "source");
    const text = `generation ${++generation}\n`;
    for (const file of ["dists/stable/Release", "deep/er/disk.iso", "sums", "a.tar"])
      await put(join(source, file), file.endsWith("Release") ? `Origin: ${text}` : text);
    const publish = ["publish", source, "signed", "--delete", "--key", net.testnet.publisherKey];
    assert.match(await net.must(...publish, ...from()), /published/);
    assert.match(await net.must(...publish, ...from()), /nothing to publish/);
    const copy = join(net.directory, `copy-${generation}`);
    await net.must("get", "signed", copy, ...from());
    return copy;
  }

  async function accepts(name: string, cwd: string): Promise<boolean> {
    const [program = "", ...args] = (checks[name] ?? []).map((word) =>
      word.replaceAll("KEYS", keys()),
    );
    return (await runTool(program, args, { cwd })).code === 0;
  }

  /** Whether every program accepts what is published, and refuses one changed byte. */
  async function isAccepted(): Promise<void> {
    const copy = await published();
    for (const name of Object.keys(checks)) {
      assert.ok(await accepts(name, copy), `${name} accepts`);
      const file = join(copy, signedBy[name] ?? "");
      const bytes = await readFile(file);
      const changed = Buffer.from(bytes);
      const place = changed.indexOf("generation");
      changed[place] = (changed[place] ?? 0) ^ 1;
      await writeFile(file, changed);
      assert.ok(!(await accepts(name, copy)), `${name} refuses a changed byte`);
      await writeFile(file, bytes);
    }
    await rm(copy, { recursive: true });
  }

  test("signs what unmodified programs accept, and readers do not try to", async () => {
    await isAccepted();
    // A reader gets such a file only after the writers have signed it.
    const source = join(net.directory, "large");
    await put(join(source, "large.iso"), Buffer.alloc(16_000_000, "large"));
    await net.must("publish", source, "signed", "--key", net.testnet.publisherKey, ...from());
    assert.doesNotMatch(net.host("r0").log, /cannot sign/);
  });

  test("signs what was there before its rule, and keeps its signatures", async () => {
    const source = join(net.directory, "early");
    await put(join(source, "Release"), "Origin: early\n");
    await put(join(source, "InRelease"), "the publisher's own");
    const publish = ["publish", source, "early", "--delete", "--key", net.testnet.publisherKey];
    await net.must(...publish, ...from());
    await net.must("key", "sign", "archive", "early/Release", ...admin());
    const copy = join(net.directory, "early-copy");
    const isSigned = async (): Promise<boolean> => {
      await net.must("get", "early", copy, ...from());
      const file = join(copy, "InRelease");
      return (await runTool("gpgv", ["--keyring", join(keys(), "key.gpg"), file])).code === 0;
    };
    await until(isSigned, 30_000, "the writers have signed it");
    await put(join(source, "more"), "more");
    assert.match(await net.must(...publish, ...from()), /1 added, 0 changed, 0 deleted/);
    assert.ok(await isSigned());
  });

  test("signs store paths that nix accepts", async () => {
    const work = join(net.directory, "nix");
    const cache = join(work, "cache");
    await mkdir(cache, { recursive: true });
    await ecosystems.get("nix")?.make(cache, 1);
    const path = await readFile(join(work, "path"), "utf8");
    const info = join(cache, `${/([a-z0-9]{32})-/.exec(path)?.[1]}.narinfo`);
    // Nix needs no signature of a path that names its content.
    const text = (await readFile(info, "utf8")).replace(/^CA: .*\n/m, "");
    await writeFile(info, text);
    const publish = ["publish", cache, "cache", "--delete", "--key", net.testnet.publisherKey];
    await net.must(...publish, ...from());
    assert.match(await net.must(...publish, ...from()), /nothing to publish/);
    const key = await net.must("key", "show", "archive", "--as", "nix", ...from());
    const copies = async (cacheUrl: string, into: string): Promise<boolean> => {
      const flags = ["--extra-experimental-features", "nix-command", "--store", join(work, into)];
      const trusted = ["--option", "trusted-public-keys", key.trim()];
      const args = [...flags, "copy", ...trusted, "--from", cacheUrl, path];
      const env = { ...process.env, HOME: join(work, into), NIX_REMOTE: "" };
      return (await runTool("nix", args, { env })).code === 0;
    };
    assert.ok(await copies(`${net.host("w0").http}/cache`, "accepted"));
    await net.must("get", "cache", join(work, "copy"), ...from());
    const copy = join(work, "copy", basename(info));
    const signed = await readFile(copy, "utf8");
    await writeFile(
      copy,
      signed.replace(/^(NarSize: )(\d+)$/m, (_, field, size) => field + (size - 1)),
    );
    assert.ok(!(await copies(`file://${join(work, "copy")}`, "refused")), "another size");
    await writeFile(copy, signed.replace(/^Sig: .*\n/m, ""));
    assert.ok(!(await copies(`file://${join(work, "copy")}`, "unsigned")), "no signature");
    await writeFile(copy, signed);
    assert.ok(await copies(`file://${join(work, "copy")}`, "whole"));
  });

  test("signs while a writer is down", async () => {
    await net.host("w3").end("SIGKILL");
    await isAccepted();
    await net.host("w3").start();
  });

  test("signs after all writers were killed while an update waited", async () => {
    let isOver = false;
    const publishing = published()
      .catch(() => undefined)
      .finally(() => {
        isOver = true;
      });
    const waits = async (): Promise<boolean> => {
      const answer = await fetch(`${net.host("w0").http}/.smalti/v1/waiting`);
      return isOver || (await answer.text()).includes('"unsigned"');
    };
    await until(waits, 10_000, "an update waits for its signatures");
    await Promise.all(net.writers.map((one) => one.end("SIGKILL")));
    await Promise.all(net.writers.map((one) => one.start()));
    await publishing;
    const generationNow = `generation ${generation}\n`;
    const isThere = async (): Promise<boolean> =>
      (await net.run("cat", "signed/sums", ...from())).stdout === generationNow;
    await until(isThere, 30_000, "the update that waited appears");
    await isAccepted();
  });

  // The random walk replaces all of them, in simulated time.
  const replaced = isLong ? [0, 1, 2, 3] : [0, 1];
  test(`is the same after ${replaced.length} writers were replaced, one by one`, async () => {
    for (const i of replaced) {
      const old = net.host(`w${i}`);
      const { host, request } = await joinerOf(net, `n${i}`, {
        from: present().at(-1)?.http ?? "",
      });
      await host.start();
      await net.must("member", "replace", `w${i}`, request, ...admin());
      joiners.push(host);
      const isReady = async (): Promise<boolean> =>
        (await net.must("member", "plan", ...from())).includes(`n${i} is ready`);
      await until(isReady, 30_000, `n${i} is ready`);
      await net.must("epoch", "end", ...admin());
      const isHandedOver = async (): Promise<boolean> => {
        const { stdout } = await net.run("key", "ls", ...from());
        return /^\W*archive .*ready/m.test(stdout) && /^\W*sums .*ready/m.test(stdout);
      };
      await until(isHandedOver, 30_000, `the writers of epoch ${i + 1} have the keys`);
      await old.end();
    }
    await isAccepted();
  });
});
