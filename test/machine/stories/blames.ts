// Stories about complaints and evidence.
import assert from "node:assert/strict";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { loadBlockKeys } from "../../../src/app/host/committee/index.ts";
import {
  encodeEvidence,
  signPossession,
  wrongVerdict,
} from "../../../src/core/accountability/index.ts";
import { Author, type Digest, defined, limits } from "../../../src/core/base/index.ts";
import { readNote, sha256 } from "../../../src/core/crypto/index.ts";
import {
  encodeThresholdMessage,
  messageKinds,
  readSharings,
  readThresholdMessage,
} from "../../../src/core/mirror/index.ts";
import { isKind, signThresholdMessage } from "../../../src/core/mirror/threshold/messages.ts";
import { signStatement } from "../../../src/core/opinion/index.ts";
import { scalarProofBytes } from "../../../src/core/secret/index.ts";
import { encodePlan, readPlan } from "../../../src/core/split/index.ts";
import { loadKeyFile, newKey } from "../../../src/io/files/index.ts";
import { encoded, forgedBlame } from "../../support/mirror/forged-proofs.ts";
import { until } from "../../support/until.ts";
import { endEpoch } from "../../walk/steps/members.ts";
import type { World } from "../../walk/world.ts";
import { createKey, cure, problems, publish } from "./commands.ts";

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

export async function complaint(world: World): Promise<void> {
  await createKey(world);
  await publish(world, ["later", "1"], 3_600_000);
  await sleep(1000);
  assert.doesNotMatch(await problems(world), /^note: (?!the network orders by)/m);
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
  assert.doesNotMatch(await problems(world), /^note: (?!the network orders by)/m);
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
export async function framed(world: World): Promise<void> {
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

/** Anybody can make up hosts, and proofs against them. */
export async function evidenceFlood(world: World): Promise<void> {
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
