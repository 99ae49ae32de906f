// Saves the home directories of a small network as a release wrote them, for test/app/store/released-homes.test.ts: node scripts/keep-home.mjs NAME MAIN.
// MAIN is the built command line of that release (dist/smalti/main.js in its checkout), NAME its number.
import { execFileSync, spawn } from "node:child_process";
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";

const [name, main] = process.argv.slice(2);
if (name === undefined || main === undefined) {
  console.error("usage: node scripts/keep-home.mjs NAME PATH/TO/main.js");
  process.exit(2);
}
const work = mkdtempSync(join(tmpdir(), "smalti-home-"));
const net = join(work, "net");
const env = { ...process.env, SMALTI_HOME: net, SMALTI_STATE: join(work, "state") };
const smalti = (...args) =>
  execFileSync(process.execPath, [resolve(main), ...args], { env, cwd: work, encoding: "utf8" });
const json = (...args) => JSON.parse(smalti(...args));

// One writer: it needs no link, so the addresses in its genesis may be in use by others when it is opened again.
const { hosts } = json("testnet", "--writers", "1", "--readers", "1", "-o", net, "--json");
const running = hosts.map(({ home }) =>
  spawn(process.execPath, [resolve(main), "start", "--home", home], { env, stdio: "inherit" }),
);
const until = async (isTrue) => {
  for (let i = 0; i < 600; i++) {
    if (await Promise.resolve(isTrue()).catch(() => false)) return;
    await sleep(100);
  }
  throw new Error("timed out waiting for the hosts of the release");
};
const statuses = () =>
  Promise.all(hosts.map(async ({ http }) => (await fetch(`${http}/.smalti/status.json`)).json()));
const kept = ["net", "state", "receipt.json", "small.tlog-proof", "expected.json"];
try {
  await until(async () => (await statuses()).length === hosts.length);
  const tree = join(work, "tree");
  mkdirSync(join(tree, "below"), { recursive: true });
  writeFileSync(join(tree, "small.txt"), "first\n");
  writeFileSync(join(tree, "below", "large.txt"), "a line of a large file\n".repeat(9000));
  smalti("publish", tree, "files");
  writeFileSync(join(tree, "small.txt"), "second\n");
  smalti("publish", tree, "files", "--receipt", "receipt.json");
  smalti("log", "append", "one", "two", "three");
  const administrator = ["--sign-with", join(net, "keys", "administrator.json")];
  smalti("ref", "set", "--key", join(net, "keys", "publisher.json"), "greeting", "hello");
  smalti("epoch", "end", ...administrator);
  await until(async () => (await statuses()).every(({ epoch }) => epoch === 1));
  writeFileSync(join(tree, "small.txt"), "third\n");
  smalti("publish", tree, "files", "--receipt", "receipt.json");
  smalti("key", "create", "kept", ...administrator);
  smalti("key", "sign", "kept", "signed/text", "--as", "signify", ...administrator);
  writeFileSync(join(work, "kept.pub"), smalti("key", "show", "kept", "--as", "signify"));
  kept.push("kept.pub");
  const signed = join(work, "signed");
  mkdirSync(signed);
  writeFileSync(join(signed, "text"), "signed\n");
  writeFileSync(join(signed, "leak.txt"), "published by mistake\n");
  smalti("publish", signed, "signed");
  smalti("takedown", "signed/leak.txt", "--reason", "a mistake");
  // Still open when the hosts stop, and due when a later release opens them.
  const later = join(work, "later");
  mkdirSync(later);
  writeFileSync(join(later, "secret.txt"), "not yet\n");
  smalti("publish", later, "later", "--embargo", new Date(Date.now() + 90_000).toISOString());
  smalti("proof", "make", "files/small.txt", "--out", "small.tlog-proof");
  await until(async () => {
    const [writer, reader] = await statuses();
    return writer.height === reader.height && writer.stateDigest === reader.stateDigest;
  });
  const [{ height, stateDigest, epoch = 0 }] = await statuses();
  writeFileSync(join(work, "expected.json"), JSON.stringify({ height, stateDigest, epoch }));
} finally {
  await Promise.all(
    running.map(
      (child) =>
        new Promise((done) => {
          child.once("exit", done);
          child.kill("SIGTERM");
        }),
    ),
  );
}
const out = fileURLToPath(new URL(`../test/homes/${name}.tgz`, import.meta.url));
execFileSync("tar", ["-czf", out, "-C", work, ...kept]);
rmSync(work, { recursive: true, force: true });
console.log(out);
