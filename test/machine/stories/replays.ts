// Stories about a writer that responds to an administrator with what was true earlier.
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { join } from "node:path";
import { buffer } from "node:stream/consumers";
import { setTimeout as sleep } from "node:timers/promises";
import { defined, toBase64 } from "../../../src/core/base/index.ts";
import { encode } from "../../../src/core/codec/index.ts";
import { changeRecordValue } from "../../../src/core/committee/changes.ts";
import { taggedDigest } from "../../../src/core/crypto/index.ts";
import { newKey } from "../../../src/io/files/index.ts";
import type { Ran } from "../../support/hosts/net.ts";
import type { World } from "../../walk/world.ts";
import { run } from "./commands.ts";

interface Reply {
  readonly status: number;
  readonly body: Buffer;
}

/** Starts a proxy. `respond` gets the method and path, and a function that asks the writer. Returns its URL. */
async function proxy(
  world: World,
  writer: string,
  respond: (request: string, forward: () => Promise<Reply>) => Promise<Reply>,
): Promise<string> {
  const [port] = await world.ground.ports(1);
  const server = createServer(async (request, response) => {
    const { method = "GET", url = "" } = request;
    const body = method === "GET" ? null : await buffer(request);
    const forward = async (): Promise<Reply> => {
      const headers = { "content-type": "application/octet-stream" };
      const reply = await fetch(writer + url, { method, body, ...(body && { headers }) });
      return { status: reply.status, body: Buffer.from(await reply.arrayBuffer()) };
    };
    const reply = await respond(`${method} ${url}`, forward);
    response.writeHead(reply.status, { "content-type": "application/json" }).end(reply.body);
  });
  await once(server.listen(port, "127.0.0.1"), "listening");
  return `http://127.0.0.1:${port}`;
}

function administer(world: World, from: readonly string[], ...args: string[]): Promise<Ran> {
  const to = ["--genesis", world.net.genesisFile, "--from", ...from];
  return world.ground.run([...args, ...world.signing(), ...to], {
    home: join(world.directory, "nobody"),
  });
}

const isStateRequest = (request: string): boolean => /^GET .*(head|policy)/.test(request);

/** A proxy that repeats the present state and policy for as long as `isLying` holds. */
async function replaying(world: World, isLying: () => boolean): Promise<string> {
  const recorded = new Map<string, Reply>();
  const url = await proxy(
    world,
    defined(world.writers[0], "a writer"),
    async (request, forward) => {
      if (!isStateRequest(request)) return forward();
      if (!recorded.has(request)) recorded.set(request, await forward());
      return (isLying() && recorded.get(request)) || forward();
    },
  );
  await sleep(3000);
  await world.ground.run(["key", "show", "k", "--genesis", world.net.genesisFile, "--from", url], {
    home: join(world.directory, "recorder"),
  });
  return url;
}

/** A writer drops a change, and shows the receipt of an earlier one. */
export async function foreignReceipt(world: World): Promise<void> {
  const { stdout } = await administer(world, world.writers, "epoch", "end", "--output", "json");
  const path = `/.smalti/v1/updates/${JSON.parse(stdout).id}`;
  const body = Buffer.from(await (await fetch(world.writers[0] + path)).arrayBuffer());
  const liar = await proxy(
    world,
    defined(world.writers[0], "a writer"),
    async (request, forward) =>
      /^POST|\/updates\//.test(request) ? { status: 200, body } : forward(),
  );
  const { code, stderr } = await administer(world, [liar], "epoch", "length", "7d");
  assert.match(stderr, /the receipt is for another update/);
  assert.notEqual(code, 0);
}

export async function replayedRules(world: World): Promise<void> {
  const sign = (from: readonly string[], pattern: string): Promise<Ran> =>
    administer(world, from, "key", "sign", "k", pattern, "--as", "ssh");
  await world.type("key", "create", "k", ...world.signing());
  const liar = await replaying(world, () => true);
  await sign(world.writers, "t/*.iso");
  assert.match((await sign([liar], "u/*")).stderr, /rules have changed/);
  const slow = world.writers
    .slice(1)
    .map((writer) =>
      proxy(world, writer, (request, forward) =>
        sleep(isStateRequest(request) ? 1000 : 0).then(forward),
      ),
    );
  assert.equal((await sign([liar, ...(await Promise.all(slow))], "v/*")).code, 0);
  assert.match((await run(world, "key", "ls")).stdout, /t\/\*\.iso[\s\S]*v\/\*/);
}

export async function replayedKey(world: World): Promise<void> {
  const create = async (from: readonly string[]): Promise<string> => {
    const { stdout, stderr } = await administer(world, from, "key", "create", "k");
    return defined(/^k: (\w{64})/m.exec(stdout)?.[1], stderr);
  };
  const revoked = await create(world.writers);
  let isLying = true;
  const liar = await replaying(world, () => isLying);
  await world.type("publisher", "revoke", revoked, "--key", world.net.administratorKey);
  await sleep(3000);
  setTimeout(() => (isLying = false), 20_000);
  assert.notEqual(await create([liar]), revoked);
}

/** A writer replays the state from before a change that equals the one that the administrator signs now. */
export async function replayedChange(world: World): Promise<void> {
  const { publicKey } = newKey();
  const change = (from: readonly string[], ...args: string[]): Promise<Ran> => {
    const rest = ["--key", world.net.administratorKey, "--genesis", world.net.genesisFile];
    const home = join(world.directory, "nobody");
    return world.ground.run(["publisher", ...args, ...rest, "--from", ...from], { home });
  };
  await world.type("key", "create", "k", ...world.signing());
  const isLegacy = world.net.trust.network.genesis.protocol === 4;
  const repeated = isLegacy ? ["revoke", publicKey] : ["grant", publicKey, "t"];
  await change(world.writers, "grant", publicKey, "*");
  const liar = await replaying(world, () => true);
  assert.equal((await change(world.writers, ...repeated)).code, 0);
  await change(world.writers, "grant", publicKey, "*");
  assert.match((await change([liar], ...repeated)).stderr, /stale-policy/);
}

export const replayedRevocation: typeof replayedChange = replayedChange;

/** One of two servers invents a protocol version and a proposal. */
export async function inventedReports(world: World): Promise<void> {
  const [first = "", second = ""] = world.writers;
  const { group } = world.net.trust.network;
  const change = { kind: "length", lengthMs: 86_400_000 } as const;
  const record = { group, nonce: "00".repeat(16), untilMs: Date.now() + 3_600_000, change };
  const body = encode(changeRecordValue(record));
  const id = taggedDigest("change", body);
  const proposal = { id, change: "", signers: [], missing: 1, untilMs: 0, record: toBase64(body) };
  const lies = { nowMs: 0, protocol: { version: 5, supported: 5 }, proposals: [proposal] };
  const liar = await proxy(world, first, async (request, forward) => {
    const reply = await forward();
    if (!request.includes("epoch.json")) return reply;
    return {
      ...reply,
      body: Buffer.from(JSON.stringify({ ...JSON.parse(String(reply.body)), ...lies })),
    };
  });
  const from = [second, liar];
  assert.match(
    (await administer(world, from, "member", "sign", id.slice(0, 4))).stderr,
    /no proposed change/,
  );
  assert.match(
    (await administer(world, from, "member", "sign", id.slice(0, 16))).stdout,
    /decided/,
  );
  await administer(world, from, "member", "withdraw", id.slice(0, 16));
  assert.match(
    (await administer(world, from, "member", "sign", id.slice(0, 16))).stderr,
    /decided earlier/,
  );
  assert.match((await administer(world, from, "epoch", "upgrade")).stdout, /decided/);
}
