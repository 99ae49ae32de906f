import assert from "node:assert/strict";
import { ByzantineRegisterClient, registerAttacks } from "../../../sim/index.ts";
import { HttpRegisterTransport, registersOf } from "../../../src/app/client/registers/index.ts";
import { checkReceipt, EpochTrust } from "../../../src/app/client/verify/index.ts";
import { signServed, stateTag } from "../../../src/core/accountability/index.ts";
import { type Digest, defined, type Prng } from "../../../src/core/base/index.ts";
import { type Signer, sha256 } from "../../../src/core/crypto/index.ts";
import { signChange } from "../../../src/core/mirror/index.ts";
import { loadKeyFile } from "../../../src/io/files/index.ts";
import { isCalm } from "../model.ts";
import { readableFiles } from "../notices.ts";
import type { Operation } from "../operation.ts";
import type { World } from "../world.ts";

/** Sends something that a host may refuse. It may also be killed meanwhile. */
const post = (url: string, body: Uint8Array): Promise<unknown> =>
  fetch(url, {
    method: "POST",
    body,
    headers: { "content-type": "application/octet-stream" },
  }).catch(() => undefined);

/** World → its cheating client. */
const rogues = new WeakMap<World, ByzantineRegisterClient>();

/** Gives a client the right to write what it will cheat with. */
async function rogueIn(world: World, random: Prng): Promise<ByzantineRegisterClient> {
  const { file, signer } = await world.newKey("publisher");
  const key = ["--key", world.model.administrators[0] ?? ""];
  await world.type("publisher", "grant", signer.publicKey, "ref:shared/*", ...key);
  world.typed.push(`# from now on, ${file.replace(world.directory, ".")} breaks rules`);
  const trust = new EpochTrust(world.net.trust);
  const of = {
    transport: new HttpRegisterTransport(trust, world.servers),
    signer,
    verifier: trust.verifier,
    random,
  };
  return new ByzantineRegisterClient({ ...of, signed: () => undefined });
}

/** A client that may write a register plays all its tricks. Then somebody else must still be able to write it. */
async function cheatWithRegisters(world: World, random: Prng): Promise<void> {
  const rogue = rogues.get(world) ?? (await rogueIn(world, random));
  rogues.set(world, rogue);
  const name = "shared/name";
  for (const trick of registerAttacks) {
    const { record } = await registersOf(world.net.trust, { servers: world.servers }).read(name);
    world.typed.push(`# register ${name}: ${trick}`);
    await rogue.attack(trick, name, record?.at.n ?? 0);
  }
  assert.equal(rogue.violation, undefined);
  await world.type("ref", "set", name, "ours", "--key", world.net.publisherKey);
}

/** Somebody invents hosts, signs a wrong answer for each, and reports them. */
async function accuseInventions(world: World, random: Prng): Promise<void> {
  const { model, net } = world;
  const { tree, path } = world.pool.pick(readableFiles(model));
  const head = await world.reader().newestHead();
  const trust = new EpochTrust(net.trust);
  world.typed.push("# somebody reports hosts that he invented");
  for (let i = 0; i < 6; i++) {
    const { signer } = await world.newKey("publisher");
    const receipt = signServed(
      {
        group: trust.network.group,
        key: signer.publicKey,
        height: head.height,
        ...(i % 3 > 0 && stateTag(head)),
        status: 200,
        method: "GET",
        path: `/${tree}/${path}`,
        nonce: "",
        createdS: Math.floor(Date.now() / 1000),
        content: sha256(Buffer.from(`${random.next()}`)) as Digest,
      },
      signer,
    );
    const checked = await checkReceipt(trust, world.writers, receipt);
    if (checked.kind !== "wrong") continue;
    model.culprits.add(signer.publicKey);
    await post(`${world.writers[i % world.writers.length]}/.smalti/v1/evidence`, checked.evidence);
  }
}

/** One administrator proposes more changes than hosts remember, which expire at once. */
async function flood(world: World, signer: Signer, random: Prng): Promise<void> {
  const { group } = world.net.trust.network;
  const change = (name: string) =>
    ({ kind: "grant", publishers: [signer.publicKey], needs: 1, name, trees: ["x"] }) as const;
  for (let i = 0; i < 300; i++) {
    const nonce = sha256(Buffer.from(`${random.next()}`)).slice(0, 32);
    const about = { group, nonce, untilMs: Date.now() + 1000, change: change(`g${i}`) };
    const { wire } = signChange(about, [signer]);
    await Promise.all(world.writers.map((url) => post(`${url}/.smalti/v1/changes`, wire)));
  }
}

/** Sends many expensive requests to one host at once. They take turns, and each must get its response. */
async function requestMuch(world: World, random: Prng): Promise<void> {
  const url = world.honest[random.below(world.honest.length)];
  const { tree, path, text } = world.pool.pick(readableFiles(world.model));
  const digest = sha256(Buffer.from(text));
  const targets = [
    `/${tree}/${path}`,
    `/${tree}/?find=f`,
    "/.smalti/v1/heights?limit=1000",
    `/.smalti/v1/possession/${digest}?nonce=${digest}`,
  ];
  const headers = { "accept-signature": 'sig=();nonce="walk"' };
  world.typed.push("# one client sends 48 expensive requests at once");
  const request = async (_: unknown, i: number): Promise<void> => {
    const target = targets[i % targets.length];
    const signal = AbortSignal.timeout(10_000);
    const response = await fetch(`${url}${target}`, { headers, signal });
    await response.arrayBuffer();
    assert.ok(response.status < 500, `${target}: status ${response.status}`);
  };
  await Promise.all(Array.from({ length: 48 }, request));
}

/** What people do who want to harm a network and run none of its hosts. */
export const strangers = {
  "a client cheats with registers": {
    weight: 2,
    when: ({ threshold }) => threshold === 1,
    run: cheatWithRegisters,
  },
  "somebody accuses hosts that he invented": {
    weight: 2,
    when: (model) => readableFiles(model).length > 0,
    run: accuseInventions,
  },
  "one client sends many expensive requests": {
    weight: 1,
    isSteady: true,
    when: (model) => isCalm(model) && readableFiles(model).length > 0,
    run: requestMuch,
  },
  "one administrator floods the others": {
    weight: 2,
    when: ({ threshold }) => threshold > 1,
    run: async (world, random) => {
      const file = defined(world.model.administrators.at(-1), "there are administrators");
      const { signer } = await loadKeyFile(file, "administrator");
      world.typed.push("# one administrator alone proposes 300 changes");
      await flood(world, signer, random);
      await world.type("epoch", "length", `${2 + random.below(3)}h`, ...world.signing());
    },
  },
} as const satisfies Record<string, Operation>;
