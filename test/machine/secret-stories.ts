// Plays one story about stuck, lost or exposed secrets in simulated time, as a process of its own: secret-stories.js NAME
import "./install.ts";
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { appendFile, rm } from "node:fs/promises";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { loadBlockKeys } from "../../src/app/host/committee/index.ts";
import { ContentHashes } from "../../src/app/host/signing/content-hashes.ts";
import { DueGroups } from "../../src/app/host/signing/due-groups.ts";
import { allCommands } from "../../src/cli/command-table.ts";
import {
  encodeEvidence,
  signPossession,
  wrongVerdict,
} from "../../src/core/accountability/index.ts";
import { Author, type Digest, defined, limits } from "../../src/core/base/index.ts";
import { readNote, sha256 } from "../../src/core/crypto/index.ts";
import {
  encodeThresholdMessage,
  messageKinds,
  readSharings,
  readThresholdMessage,
} from "../../src/core/mirror/index.ts";
import { isKind, signThresholdMessage } from "../../src/core/mirror/threshold/messages.ts";
import { signStatement } from "../../src/core/opinion/index.ts";
import { scalarProofBytes } from "../../src/core/secret/index.ts";
import { encodePlan, readPlan } from "../../src/core/split/index.ts";
import { loadKeyFile, newKey } from "../../src/io/files/index.ts";
import type { Ran } from "../support/hosts/net.ts";
import { encoded, forgedBlame } from "../support/mirror/forged-proofs.ts";
import { until } from "../support/until.ts";
import { compareFiles } from "../walk/files.ts";
import { endEpoch, entered, joined } from "../walk/steps/members.ts";
import { signFile } from "../walk/steps/threshold-keys.ts";
import { World } from "../walk/world.ts";
import { simulated } from "./ground.ts";

/** Runs a command that may fail, or that prints to standard error. */
function run(world: World, ...args: readonly string[]): Promise<Ran> {
  const to = ["--genesis", world.net.genesisFile, "--from", ...world.writers];
  return world.ground.run([...args, ...to], { home: join(world.directory, "nobody") });
}

async function publish(
  world: World,
  [tree, text]: readonly [string, string],
  embargoMs?: number,
): Promise<Ran> {
  const directory = await world.tree(new Map([["f", text]]));
  const at = new Date(Date.now() + (embargoMs ?? 0)).toISOString();
  const embargo = embargoMs === undefined ? [] : ["--embargo", at];
  return run(world, "publish", directory, tree, "--key", world.net.publisherKey, ...embargo);
}

async function createKey(world: World): Promise<void> {
  await world.type("key", "create", "k", ...world.signing());
  await world.type("key", "sign", "k", "t/*", "--as", "signify", ...world.signing());
}

/** Asserts that `smalti check` fails with exactly these problems. Returns its output. */
async function problems(world: World, ...expected: readonly RegExp[]): Promise<string> {
  const { code, stdout } = await run(world, "check");
  const found = stdout.split("\n").filter((line) => line.startsWith("problem: "));
  assert.equal(found.length, expected.length, stdout);
  for (const [i, pattern] of expected.entries()) assert.match(found[i] ?? "", pattern);
  assert.equal(code === 0, expected.length === 0);
  return stdout;
}

/** Runs the cure that a report names. */
async function cure(world: World, report: string, what: "revoke" | "withdraw"): Promise<void> {
  const [, command] = new RegExp(`smalti (\\w+ ${what} [0-9a-f]+) --key FILE`).exec(report) ?? [];
  const key = what === "revoke" ? world.net.administratorKey : world.net.publisherKey;
  await world.type(...defined(command, report).split(" "), "--key", key);
}

async function assertIdle(world: World): Promise<void> {
  const logSize = async (): Promise<string | undefined> =>
    (await (await fetch(`${world.writers[0]}/.smalti/checkpoint`)).text()).split("\n")[1];
  await sleep(15_000);
  const before = await logSize();
  assert.ok(Number(before) > 0);
  await sleep(30_000);
  assert.equal(await logSize(), before, "an idle network orders nothing");
}

async function unsignableRelease(world: World): Promise<void> {
  await createKey(world);
  const { code, stderr } = await publish(world, ["t", "no newline"], 5000);
  assert.equal(code, 0);
  assert.match(stderr, /warning: this release will not be published on time: f cannot be signed/);
  await assertIdle(world);
  const stuck = /stuck: the writers cannot sign its files: f cannot be signed/;
  const report = await problems(world, stuck);
  assert.match(await world.type("embargo", "ls"), stuck);
  assert.match(await world.type("why", "t"), stuck);
  const { publicKey } = await loadKeyFile(world.net.publisherKey, "publisher");
  const grant = (trees: string): Promise<string> =>
    world.type("publisher", "grant", publicKey, trees, "--key", world.net.administratorKey);
  await grant("t/other");
  await problems(world, /stuck: its publisher may no longer write t\/f/, stuck);
  await grant("*");
  await cure(world, report, "withdraw");
  assert.doesNotMatch((await publish(world, ["t", "text\n"], 5000)).stderr, /warning/);
  await until(async () => (await run(world, "cat", "t/f.sig")).code === 0, 30_000, "it appears");
  await problems(world);
}

async function refounding(world: World): Promise<void> {
  await createKey(world);
  await publish(world, ["t", "1\n"]);
  await publish(world, ["later", "1"], 3_600_000);
  await sleep(2000);
  for (const name of ["w1", "w2", "w3"]) {
    await world.host(name).kill();
    await rm(world.host(name).home, { recursive: true, force: true });
  }
  const requests: string[] = [];
  for (const name of ["e", "f", "g"]) {
    requests.push(await world.joiner(name));
    await world.host(name).start();
  }
  const how = [...world.signing(), "--keep", "w0", "--out", join(world.directory, "refounding")];
  const { stderr } = await run(world, "epoch", "refound", ...requests, ...how);
  assert.match(stderr, /key k is lost with this refounding.*smalti publisher revoke/);
  assert.match(stderr, /embargo \w+ of later cannot be decrypted after this refounding/);
  Object.assign(world.model, { epoch: 1, writers: ["w0", "e", "f", "g"] });
  await sleep(3000);
  await endEpoch(world);
  assert.match(await world.type("key", "ls"), /\bk .* lost .*smalti publisher revoke/s);
  assert.match(await world.type("why", "t"), /key k is lost/);
  assert.match(await world.type("why", "later"), /stuck: embargo \w+ of later cannot be decrypted/);
  const waiting = publish(world, ["t", "2\n"]);
  await sleep(12_000);
  assert.match(await world.type("why", "t"), /stuck: key k is lost/);
  const lost = [
    /key k is lost/,
    /later cannot be decrypted/,
    /update \w+ of t is stuck: key k is lost/,
  ];
  const report = await problems(world, ...lost);
  await cure(world, report, "revoke");
  const published = await waiting;
  assert.equal(published.code, 0);
  assert.match(published.stderr, /waiting: it is stuck: key k is lost.*smalti publisher revoke/);
  await cure(world, report, "withdraw");
  await createKey(world);
  assert.equal((await publish(world, ["t", "3\n"])).code, 0);
  await problems(world);
}

/** Submits a complaint of w0 that execution ignores. */
async function complain(world: World): Promise<void> {
  const { group } = world.net.trust.network;
  const [key] = (await loadBlockKeys(join(world.host("w0").home, "config", "keys"))).values();
  const changeId = await keyChangeId(world);
  const says = {
    kind: "complains",
    dealer: 2,
    dealing: group,
    value: encoded(new Uint8Array(32)),
    proof: new Uint8Array(scalarProofBytes),
  } as const;
  const message = { key: "k", changeId, round: 0, epoch: 0, index: 1, body: says };
  const bytes = signThresholdMessage(message, defined(key, "a block key").signer, group);
  world.ground.tap?.submit({ host: "w0", kind: messageKinds.joint, bytes }, []);
}

/** The id of the change that made the key: it is the one that made the first height. */
async function keyChangeId(world: World): Promise<Digest> {
  const response = await fetch(`${world.host("w0").url}/.smalti/v1/heights`);
  const text = await response.text();
  return defined(
    [...text.matchAll(/"(?:by|id|update)":"([0-9a-f]{64})"/g)].at(-1)?.[1],
    text,
  ) as Digest;
}

async function complaint(world: World): Promise<void> {
  await createKey(world);
  await publish(world, ["later", "1"], 3_600_000);
  await sleep(1000);
  assert.doesNotMatch(await problems(world), /note:/);
  await complain(world);
  await sleep(2000);
  await endEpoch(world);
  const exposed = [/key k may be exposed/, /embargo \w+ of later may be exposed/];
  const report = await problems(world, ...exposed);
  for (const pattern of exposed) assert.match(await world.type("key", "ls"), pattern);
  await cure(world, report, "revoke");
  await cure(world, report, "withdraw");
  await createKey(world);
  await publish(world, ["later", "1"], 3_600_000);
  await sleep(1000);
  assert.doesNotMatch(await problems(world), /note:/);
}

/** A sole writer creates a key, and crashes each time that it has to reshare it to one more writer. */
async function growth(world: World): Promise<void> {
  const [{ model }, founder] = [world, world.host("w0")];
  await world.type("key", "create", "joint", ...world.signing());
  model.holdsKey = true;
  const show = (): Promise<string> => world.type("key", "show", "joint", "--as", "signify");
  const key = await show();
  const sign = async (): Promise<void> => {
    await signFile(world);
    await compareFiles(world, world.reader(world.writers));
  };
  for (const name of ["b", "c", "d"]) {
    await sign();
    await joined(world, name, (request) => ["add", request]);
    await endEpoch(world);
    model.writers = [...model.writers, name];
    await founder.kill();
    await founder.start();
    await sleep(10_000);
  }
  await founder.kill();
  await sign();
  assert.equal(await show(), key);
}

/** Blames of w3 against every other dealer of the key, with another encoding of the secret, and the same as evidence. */
async function framings(world: World) {
  const network = await world.newestNetwork();
  const keys = await loadBlockKeys(join(world.host("w3").home, "config", "keys"));
  const key = defined(keys.get(defined(network.writers[3], "w3").blockKey), "a block key");
  const replica = defined(world.ground.tap?.replica(world.host("w3")), "a running host");
  const dealings = [...(readSharings("k", replica).current?.dealings.values() ?? [])];
  return dealings.flatMap((dealing) => {
    if (!isKind(dealing, "deals") || dealing.index === 4) return [];
    const body = forgedBlame(dealing, { index: 4, key, by: 1 });
    const blame = signThresholdMessage(
      { ...dealing, epoch: network.epoch, index: 4, body },
      key.signer,
      network.group,
    );
    const message = readThresholdMessage(blame);
    assert.ok(message.ok);
    const fault = {
      kind: "false-part",
      message: message.value,
      about: encodeThresholdMessage(dealing),
    } as const;
    return [{ blame, evidence: encodeEvidence(network, fault) }];
  });
}

async function appealAll(world: World, report: string): Promise<void> {
  for (const [, host = ""] of report.matchAll(/smalti opinion appeal (\w+) --why/g))
    await world.type(
      "opinion",
      "appeal",
      host,
      "--why",
      "framed",
      "--key",
      world.net.administratorKey,
    );
  await sleep(2000);
}

/** With one honest writer left out, the other two would lack the quorum, and w3 could found a group alone. */
async function assertNoSplitBy(world: World, evidence: Uint8Array): Promise<void> {
  const { trust } = world.net;
  await publish(world, ["plain", "0"]);
  const note = await (await fetch(`${world.host("w0").url}/.smalti/checkpoint`)).text();
  const read = readNote(note);
  assert.ok(read.ok);
  const { state } = defined(world.ground.tap?.replica(world.host("w3")), "a running host");
  const victim = defined(wrongVerdict(evidence, trust), "a wrong verdict").author;
  const others = [0, 1, 2].map(Author).filter((author) => author !== victim);
  const { signer } = await loadKeyFile(
    join(world.host("w3").home, "config/keys/node.json"),
    "node",
  );
  const reason = { code: "silent", sinceMs: 5, rounds: 6, unanswered: 7 } as const;
  const dead = { by: Author(3), opinion: "dead", reason, serial: 1 } as const;
  const { wire } = encodePlan({
    parent: { ...state, ...read.value.checkpoint, group: trust.network.group, epoch: 0, note },
    sides: [[Author(3)], others],
    statements: others.map(
      (about) => signStatement(trust.network, { ...dead, about }, signer).wire,
    ),
    evidence: [evidence],
  });
  const plans = [false, true].map((isFollowed) => readPlan(wire, { ...trust, isFollowed }).ok);
  assert.deepEqual(plans, [false, true]);
}

/** A writer convicts the honest ones in protocol version 4. The steps of the security note end that. */
async function framed(world: World): Promise<void> {
  const tap = defined(world.ground.tap, "simulated hosts");
  const orderAsW3 = async (kind: number, all: readonly Uint8Array[]): Promise<void> => {
    for (const bytes of all) tap.submit({ host: "w3", kind, bytes }, []);
    await sleep(2000);
  };
  await createKey(world);
  const [last, ...old] = (await framings(world)).map(({ evidence }) => evidence);
  await assertNoSplitBy(world, defined(last, "a false blame"));
  for (const evidence of old) {
    const request = { method: "POST", headers: { "content-type": "application/octet-stream" } };
    const response = await fetch(`${world.host("w0").url}/.smalti/v1/evidence`, {
      ...request,
      body: Buffer.from(evidence),
    });
    assert.match(await response.text(), /NOT_ORDERABLE/);
  }
  await orderAsW3(messageKinds.evidence, old);
  // Clients and readers still use the convicted writers.
  for (const name of ["w3", "r0"]) await world.host(name).kill();
  assert.equal((await publish(world, ["plain", "1"])).code, 0);
  await world.host("r0").start();
  await until(
    async () => (await fetch(`${world.host("r0").url}/plain/f`)).ok,
    60_000,
    "the reader has caught up",
  );
  await world.host("w3").start();
  await sleep(5000);
  const report = await problems(
    world,
    ...old.map(() => /w[012] is convicted by a false blame: w3 signed/),
  );
  await appealAll(world, report);
  await problems(world);

  // A writer that has confirmed its shares cannot blame.
  tap.listen({
    onEvent: () => undefined,
    onSubmit: ({ host, kind, bytes }) => {
      const message = readThresholdMessage(bytes);
      return (
        host === "w3" &&
        kind === messageKinds.joint &&
        message.ok &&
        isKind(message.value, "confirms")
      );
    },
  });
  await world.type("epoch", "upgrade", ...world.signing());
  await orderAsW3(messageKinds.evidence, [defined(last, "a false blame")]);
  assert.match(await world.type("opinion", "ls"), /corrupt/);
  await endEpoch(world);
  await sleep(10_000);
  const fresh = await framings(world);
  await orderAsW3(
    messageKinds.evidence,
    fresh.map(({ evidence }) => evidence),
  );
  await orderAsW3(
    messageKinds.joint,
    fresh.map(({ blame }) => blame),
  );
  assert.equal((await publish(world, ["t", "1\n"])).code, 0);
  assert.doesNotMatch(await world.type("opinion", "ls"), /corrupt|next epoch/);
  await appealAll(
    world,
    await problems(world, /w3 signed a false message about its share of the threshold key k/),
  );
  await problems(world);
}

/** Only the ciphertext can supply the updates that an embargo has yet to release. */
async function collectedRelease(world: World): Promise<void> {
  await createKey(world);
  assert.equal((await publish(world, ["t", "no newline"], 20_000)).code, 0);
  const isStuck = async (): Promise<boolean> => /stuck/.test(await world.type("embargo", "ls"));
  await until(isStuck, 60_000, "the release cannot be signed");
  for (const { home } of world.hosts) await world.run(["gc", "--home", home]);
  await world.type("key", "unsign", "k", "t/*", ...world.signing());
  const isOver = async (): Promise<boolean> =>
    world.ground.tap?.replica(world.host("w0"))?.state.embargoes.size === 0;
  await until(isOver, 60_000, "the ciphertext is removed");
  assert.equal(await world.type("cat", "t/f"), "no newline");
}

/** A release loses its approver, and another one its publisher. */
async function revokedRights(world: World): Promise<void> {
  const administrator = ["--key", world.net.administratorKey];
  const [ann, ben] = [await world.newKey("publisher"), await world.newKey("publisher")];
  const grant = (): Promise<string> => {
    const group = ["--with", ben.signer.publicKey, "--needs", "2", ...administrator];
    return world.type("publisher", "grant", ann.signer.publicKey, "t", ...group);
  };
  const revoke = ({ signer }: typeof ann): Promise<string> =>
    world.type("publisher", "revoke", signer.publicKey, ...administrator);
  await grant();
  const embargo = ["--embargo", new Date(Date.now() + 40_000).toISOString(), "--key", ann.file];
  const directory = await world.tree(new Map([["f", "secret"]]));
  const { stderr } = await run(world, "publish", directory, "t", ...embargo);
  const id = defined(/approve (\w{16})/.exec(stderr)?.[1], stderr);
  await world.type("publisher", "approve", id, "--key", ben.file);
  await revoke(ann);
  await problems(world, /embargo \w+ of t cannot appear: its publisher may no longer write/);
  await grant();
  await revoke(ben);
  await problems(world, /cannot appear: a publisher who approved it may no longer write/);
  await sleep(45_000);
  await problems(world, /is stuck: a publisher who approved it has lost the right/);
  await grant();
  await until(async () => (await run(world, "cat", "t/f")).code === 0, 30_000, "it appears");
}

/** Two publishers who must both sign each update of the tree `t`. */
async function coPublishers(world: World) {
  const [ann, ben] = [await world.newKey("publisher"), await world.newKey("publisher")];
  const group = [
    "--with",
    ben.signer.publicKey,
    "--needs",
    "2",
    "--key",
    world.net.administratorKey,
  ];
  await world.type("publisher", "grant", ann.signer.publicKey, "t", ...group);
  return { ann, ben };
}

/** The shares of an embargo are for one epoch, and its approval comes in the next. */
async function lateApproval(world: World): Promise<void> {
  const { ann, ben } = await coPublishers(world);
  const embargo = ["--embargo", new Date(Date.now() + 60_000).toISOString(), "--key", ann.file];
  const directory = await world.tree(new Map([["f", "secret"]]));
  const sealed = await run(world, "publish", directory, "t", ...embargo);
  await endEpoch(world);
  const id = defined(/approve (\w{16})/.exec(sealed.stderr)?.[1], sealed.stderr);
  const { code, stderr } = await run(world, "publisher", "approve", id, "--key", ben.file);
  assert.match(stderr, /refused: expired .*publish it again/);
  assert.notEqual(code, 0);
}

/** The first writer accepts approvals and drops them. A second attempt to seal the release completes late. */
async function droppedApproval(world: World): Promise<void> {
  const { ann, ben } = await coPublishers(world);
  world.ground.tap?.listen({
    onEvent: () => undefined,
    onSubmit: ({ kind, host }) => kind === messageKinds.approval && host === "w0",
  });
  const approve = async ({ stderr }: Ran): Promise<string> => {
    const id = defined(/approve (\w{16})/.exec(stderr)?.[1], stderr);
    assert.match(
      await world.type("publisher", "approve", id, "--key", ben.file),
      /changed at height/,
    );
    return id;
  };
  const embargo = ["--embargo", new Date(Date.now() + 60_000).toISOString(), "--key", ann.file];
  const sealed = await run(
    world,
    "publish",
    await world.tree(new Map([["f", "secret"]])),
    "t",
    ...embargo,
  );
  const repeated = await run(
    world,
    "publish",
    await world.tree(new Map([["f", "secret"]])),
    "t",
    ...embargo,
  );
  const withdrawal = await run(
    world,
    "embargo",
    "withdraw",
    await approve(sealed),
    "--key",
    ann.file,
  );
  for (const { stderr } of [sealed, withdrawal])
    assert.match(stderr, /without publishing the files/);
  await approve(withdrawal);
  await assert.rejects(approve(repeated), /another embargo for t has begun/);
  await approve(
    await run(world, "publish", await world.tree(new Map([["g", "next"]])), "t", ...embargo),
  );
  await sleep(90_000);
  assert.notEqual((await run(world, "cat", "t/f")).code, 0);
}

/** A file is taken down before its key has a rule. Two writers keep it, and it shares a group with another file. */
async function takenDownRelease(world: World): Promise<void> {
  const groupOf = (suite: number): string => DueGroups.groupOf(`${suite}/Release`);
  let other = 1;
  while (groupOf(other) !== groupOf(0)) other++;
  for (const [i, host] of world.hosts.entries()) {
    const setting = i < 2 ? 'notices = "review"' : "erase_after_s = 604800";
    await host.kill();
    await appendFile(join(host.home, "config", "config.toml"), `\n[takedowns]\n${setting}\n`);
    await host.start();
  }
  const key = ["--key", world.net.publisherKey];
  const files = new Map([0, other].map((suite) => [`${suite}/Release`, `Suite: s${suite}\n`]));
  await world.type("publish", await world.tree(files), "t", ...key);
  const notice = await world.type("takedown", "t/0/Release", "--reason", "mistake", ...key);
  await world.type("key", "create", "k", ...world.signing());
  await world.type("key", "sign", "k", "t/*/Release", "--days", "2", ...world.signing());
  const isSigned = async (suite: number): Promise<boolean> =>
    (await run(world, "cat", `t/${suite}/InRelease`)).code === 0;
  await sleep(70_000);
  assert.deepEqual([await isSigned(0), await isSigned(other)], [false, true]);
  await problems(
    world,
    /signatures in t are missing or not renewed: "0\/Release": it was taken down/,
  );
  const number = defined(/notice (\d+)/.exec(notice)?.[1], notice);
  await world.type("takedown", "lift", number, "--reason", "mistake", ...key);
  await sleep(70_000);
  assert.ok(await isSigned(0));
  await problems(world);
}

/** A notice covers a file of a release in its tree only, so the writers have the content. Then all hosts go down. */
async function withheldRelease(world: World): Promise<void> {
  const owner = await world.newKey("publisher");
  await world.type(
    "publisher",
    "grant",
    owner.signer.publicKey,
    "t",
    "--key",
    world.net.administratorKey,
  );
  await publish(world, ["other", "text"]);
  await publish(world, ["t", "text"], 20_000);
  await world.type("takedown", sha256(Buffer.from("text")), "--reason", "x", "--key", owner.file);
  await sleep(40_000);
  await problems(world, /the release of embargo \w+ of t is stuck: "t\/f" is taken down/);
  for (const host of world.hosts) await host.kill();
  const list = ["embargo", "ls", "--genesis", world.net.genesisFile];
  const { stderr } = await world.ground.run(list, { home: join(world.directory, "nobody") });
  assert.match(stderr, /too few servers responded/);
}

/** A file that does not suit its format is published after the timeout. */
async function timedOutSignature(world: World): Promise<void> {
  await world.type("key", "create", "k", ...world.signing());
  await world.type(
    "key",
    "sign",
    "k",
    "t/*",
    "--as",
    "signify",
    "--timeout",
    "10s",
    ...world.signing(),
  );
  await sleep(130_000);
  assert.equal((await publish(world, ["t", "no newline"])).code, 0);
  await sleep(70_000);
  await problems(world, /signatures in t are missing or not renewed: "f": .*cannot be signed/);
  await publish(world, ["t", "text\n"]);
  await problems(world);
}

/** The only key is revoked while the writers hash a file for it. */
async function revokedWhileSigning(world: World): Promise<void> {
  const { hash } = ContentHashes.prototype;
  ContentHashes.prototype.hash = async function (...args) {
    await sleep(5000);
    return hash.apply(this, args);
  };
  const created = await world.type("key", "create", "k", ...world.signing());
  const key = defined(/^k:.*?([0-9a-f]{64})/m.exec(created)?.[1], created);
  await world.type("key", "sign", "k", "t/*", "--as", "ssh", ...world.signing());
  const publishing = publish(world, ["t", "text"]);
  await sleep(2500);
  await world.type("publisher", "revoke", key, "--key", world.net.administratorKey);
  assert.equal((await publishing).code, 0);
  await sleep(20_000);
  await problems(world);
}

/** All writers are replaced by slow ones, and the host that those joined through crashes. */
async function slowSuccessors(world: World): Promise<void> {
  const successors = ["a", "b", "c", "d"];
  for (const [i, name] of successors.entries()) {
    const request = await world.joiner(name);
    const config = join(world.host(name).home, "config", "config.toml");
    await appendFile(config, '\n[replication]\nbwlimit_in = "50K"\n');
    await world.host(name).start();
    await world.type("member", "replace", `w${i}`, request, ...world.signing());
  }
  await sleep(5000);
  const text = randomBytes(750_000).toString("hex");
  await publish(world, ["t", text]);
  await world.type("epoch", "end", ...world.signing());
  world.model.writers = successors;
  await entered(world);
  await world.host("w0").kill();
  await sleep(5000);
  assert.match(await world.type("epoch", "show"), /still open: 0 of the 3 .* have all its data/);
  const isClosed = async (): Promise<boolean> => {
    await sleep(5000);
    return /is closed/.test(await world.type("epoch", "show"));
  };
  await until(isClosed, 300_000, "the new writers have the content");
  for (const name of ["w1", "w2", "w3"]) await world.host(name).kill();
  assert.equal((await run(world, "cat", "t/f")).stdout, text);
}

/** Two writers order and store, but take no part in signing. */
async function stalledSigning(world: World): Promise<void> {
  await createKey(world);
  await sleep(5000);
  world.ground.tap?.listen({
    onEvent: () => undefined,
    onSubmit: ({ kind, host }) => kind === messageKinds.joint && ["w2", "w3"].includes(host),
  });
  void publish(world, ["t", "text\n"]);
  await sleep(200_000);
  await problems(world, /is stuck: the writers cannot sign its files: signing made no progress/);
}

/** Anybody can make up hosts, and proofs against them. */
async function evidenceFlood(world: World): Promise<void> {
  const content = Buffer.from("text");
  await publish(world, ["t", "text"]);
  const { network } = world.net.trust;
  const statuses = new Set<number>();
  for (let i = 0; i < limits.pendingReaderProofsMax + 16; i++) {
    const { publicKey: key, signer } = newKey();
    const { group } = network;
    const lie = { group, key, content: sha256(content), nonce: group, answer: group };
    const claim = signPossession(lie, signer);
    const body = Buffer.from(encodeEvidence(network, { kind: "false-possession", claim, content }));
    const request = {
      method: "POST",
      headers: { "content-type": "application/octet-stream" },
      body,
    };
    const response = await fetch(`${world.host("w0").url}/.smalti/v1/evidence`, request);
    await response.arrayBuffer();
    statuses.add(response.status);
  }
  assert.deepEqual([...statuses], [200, 503]);
}

const stories = {
  revokedRights,
  lateApproval,
  droppedApproval,
  revokedWhileSigning,
  timedOutSignature,
  withheldRelease,
  takenDownRelease,
  stalledSigning,
  slowSuccessors,
  evidenceFlood,
  collectedRelease,
  unsignableRelease,
  refounding,
  complaint,
  growth,
  framed,
};
const name = process.argv[2] as keyof typeof stories;

// Loading a module takes real time, in which the simulated one would go on.
await Promise.all([
  ...allCommands.map(({ load }) => load()),
  import("../../src/cli/threshold-keys/own-signatures.ts"),
  import("../../src/cli/threshold-keys/linked-signatures.ts"),
  import("../../src/cli/threshold-keys/signing-obstacles.ts"),
  import("../../src/cli/failure.ts"),
]);
const failure = await simulated.play(1, async () => {
  const version = { complaint: { protocol: 1 }, framed: { protocol: 4 } }[name as string];
  const world = await World.start(
    { seed: 1, consensus: "dag", writers: name === "growth" ? 1 : 4, ...version },
    simulated,
  );
  return stories[name](world)
    .catch((error: unknown) => (error instanceof Error ? error.stack : String(error)))
    .finally(() => world.close());
});
if (failure !== undefined) process.stderr.write(`${failure}\n`);
process.exit(failure === undefined ? 0 : 1);
