// Tier: ci
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { RegisterWorld, runRegisters } from "../../sim/index.ts";
import type { RegisterHost } from "../../sim/registers/register-host.ts";
import { RegisterClient } from "../../src/app/client/registers/index.ts";
import type { Digest } from "../../src/core/base/index.ts";
import {
  admitTransferred,
  decodeReply,
  decodeRequest,
  encodeRequest,
  isStatementSigned,
  RegisterStore,
  registerKeys,
  respondToTransfer,
  signProposal,
} from "../../src/core/register/index.ts";
import { timestampMax } from "../../src/core/register/proposal.ts";
import { draws } from "../support/scope.ts";

/** Runs the world until `work` settles. Returns `undefined` if it does not within a simulated minute. */
async function within<T>(world: RegisterWorld, work: Promise<T>): Promise<T | Error | undefined> {
  let outcome: T | Error | undefined;
  void work.then(
    (value) => {
      outcome = value;
    },
    (error: Error) => {
      outcome = error;
    },
  );
  for (let i = 0; i < 600 && outcome === undefined; i++) await world.run(100);
  return outcome;
}

async function textOf(world: RegisterWorld, client: RegisterClient): Promise<string> {
  const read = await within(world, client.read("stable"));
  if (read === undefined || read instanceof Error) return String((read as { code?: string })?.code);
  return Buffer.from(read.record?.value ?? []).toString();
}

/** Writes "old" in the first epoch and "new" in the second, which has other writers. Then those of the first lie. */
async function afterEpochChange(): Promise<{ world: RegisterWorld; client: RegisterClient }> {
  const world = new RegisterWorld(5);
  await world.boot();
  const publisher = world.signer("publisher");
  const client = world.client();
  await within(world, client.write("stable", Buffer.from("old"), publisher));
  const before = world.membersOf(world.newest);
  world.begin(world.hosts.slice(4, 8), 500);
  await world.run(5000);
  const written = await within(world, client.write("stable", Buffer.from("new"), publisher));
  assert.ok(written !== undefined && !(written instanceof Error), String(written));
  for (const host of before) host.corrupt("frozen");
  return { world, client };
}

const seeds = draws(15, 60, 1000);

describe("simulated registers", () => {
  test(`${seeds} seeds: operations are linearizable despite faults and epochs`, async () => {
    let operations = 0;
    for (let seed = 1; seed <= seeds; seed++) {
      const outcome = await runRegisters(seed);
      assert.equal(
        outcome.violation,
        undefined,
        `repeat it with: smalti simulate --registers --seed ${seed}`,
      );
      operations += outcome.operations;
    }
    assert.ok(operations > 25 * seeds);
  });

  test("a client in an old epoch gets no old value from the old committee", async () => {
    const { world, client } = await afterEpochChange();
    assert.equal(await textOf(world, client), "new");
    assert.equal(await textOf(world, world.client({ isPinned: true })), "NO_QUORUM");
  });

  test("an old committee that kept its keys could return an old value", async () => {
    const { world } = await afterEpochChange();
    for (const host of world.hosts.slice(0, 4)) host.erasedBelow.epoch = 0;
    assert.equal(await textOf(world, world.client({ isPinned: true })), "old");
  });

  test("one liar that denies the past cannot make an acknowledged register empty", async () => {
    for (let seed = 1; seed <= draws(20, 60, 200); seed++) {
      const world = new RegisterWorld(900_000_000 + seed);
      await world.boot();
      const [liar, late] = world.hosts as [RegisterHost, RegisterHost];
      // One honest writer misses the write. The other three, a quorum, store it.
      late.respond = async () => undefined;
      const publisher = world.signer("publisher");
      await within(world, world.client().write("stable", Buffer.from("precious"), publisher));
      await world.run(4000);
      delete (late as Partial<RegisterHost>).respond;
      liar.corrupt("denying");
      world.begin(
        [0, 1, 4, 5].map((i) => world.host(`h${i}`)),
        2000,
      );
      await world.run(5000);
      for (let i = 0; i < 6; i++)
        assert.equal(await textOf(world, world.client()), "precious", `seed ${seed}`);
    }
  });

  test("a newcomer that lags does not rely on an incomplete writer in a later epoch", async () => {
    const world = new RegisterWorld(1);
    await world.boot();
    const [a, b, incomplete, liar, newcomer] = [0, 1, 2, 3, 4].map((i) => world.host(`h${i}`));
    assert.ok(a && b && incomplete && liar && newcomer);
    world.heldUntilMs.set(`client ${incomplete.name}`, Infinity);
    await within(world, world.client().write("stable", Buffer.from("v"), world.signer("p")));
    liar.corrupt("forgetful");
    for (const from of [incomplete, newcomer])
      for (const to of [a, b]) world.heldUntilMs.set(`${from.name} ${to.name}`, world.nowMs + 5000);
    world.begin([b, incomplete, liar, newcomer], 1);
    await world.run(100);
    newcomer.advanceTo = async () => undefined;
    world.begin([b, incomplete, liar, newcomer], 1);
    await world.run(3000);
    assert.equal(newcomer.isReady, false);
    await world.run(5000);
    assert.ok(newcomer.isReady && newcomer.store.get(registerKeys.newest("stable")));
  });

  test("a write after a refounding outlasts an old record that turns up later", async () => {
    const world = new RegisterWorld(1);
    await world.boot();
    const write = (text: string) =>
      within(world, world.client().write("stable", Buffer.from(text), world.signer("p")));
    for (const text of ["old1", "old2", "old3"]) await write(text);
    const [kept, ...lost] = world.membersOf(world.newest);
    assert.ok(kept);
    const newcomers = world.hosts.slice(4, 7);
    for (const host of [kept, ...lost]) host.crash();
    world.begin([kept, ...newcomers], 1, { isRefounded: true });
    world.firstKnownEpoch = 1;
    await world.run(40_000);
    await write("new");
    void kept.boot(1);
    await world.run(5000);
    for (let i = 0; i < 8; i++) assert.equal(await textOf(world, world.client()), "new");
  });

  test("a sole kept writer collects what a survivor has, before that one drops it", async () => {
    const world = new RegisterWorld(1);
    await world.boot();
    const [kept = assert.fail(), , ...lost] = world.membersOf(world.newest);
    world.heldUntilMs.set(`client ${kept.name}`, 20_000);
    await within(world, world.client().write("stable", Buffer.from("acked"), world.signer("p")));
    for (const host of lost) host.crash();
    world.begin([kept], 1, { isRefounded: true });
    world.firstKnownEpoch = 1;
    // The survivor is slow, and the committee grows meanwhile.
    world.heldUntilMs.set(`${kept.name} h1`, world.nowMs + 5000);
    await world.run(2000);
    world.begin([kept, ...world.hosts.slice(4, 7)], 1);
    for (let i = 0; i < 60; i++) await world.run(1000).then(() => world.removeTransferred());
    assert.equal(await textOf(world, world.client()), "acked");
  });

  test("a writer that missed a write has it after an epoch with the same members", async () => {
    const world = new RegisterWorld(1);
    await world.boot();
    const members = world.membersOf(world.newest);
    const [absent = assert.fail()] = members;
    world.heldUntilMs.set(`client ${absent.name}`, 60_000);
    await within(world, world.client().write("stable", Buffer.from("acked"), world.signer("p")));
    const hasIt = (): boolean => new RegisterStore(absent.store).newest("stable") !== undefined;
    assert.equal(hasIt(), false);
    world.begin(members, 1);
    await world.run(3000);
    assert.deepEqual([absent.isCompleteIn(1), hasIt()], [true, true]);
  });

  test("retired writers cannot vouch for a forged record", async () => {
    const world = new RegisterWorld(1);
    const store = new RegisterStore(world.host("h0").store);
    const [{ newest: network, verifier }, signer] = [world, world.signer("p")];
    const at = { n: 9, client: signer.publicKey };
    const proposal = { group: network.group, name: "stable", at, value: Buffer.from("forged") };
    store.putRecord({ ...signProposal(proposal, signer), consents: { epoch: 0, votes: [] } });
    const key = registerKeys.newest("stable");
    const value = { key, stored: store.writes.get(key) ?? assert.fail(), isVouched: true };
    const trust = { network, verifier, mayWrite: () => true };
    assert.equal(admitTransferred(world.host("h1").store, value, trust), undefined);
  });

  test("a far timestamp that the lost committee certified hides no write", async () => {
    const world = new RegisterWorld(1);
    await world.boot();
    const signer = world.signer("p");
    const write = (text: string) =>
      within(world, world.client().write("stable", Buffer.from(text), signer));
    await write("old");
    const members = world.membersOf(world.newest);
    const at = { n: 2 ** 40, client: signer.publicKey };
    const { group } = world.newest;
    const forged = signProposal({ group, name: "stable", at, value: Buffer.from("far") }, signer);
    for (const { store } of members) {
      const registers = new RegisterStore(store);
      registers.putRecord({ ...forged, consents: { epoch: 0, votes: [] } });
      registers.propose(forged);
      store.write([...registers.writes]);
    }
    world.begin(members, 1, { isRefounded: true });
    world.firstKnownEpoch = 1;
    await world.run(1000);
    assert.equal(await textOf(world, world.client()), "old");
    await write("new");
    assert.equal(await textOf(world, world.client()), "new");
  });

  test("a write that a faulty server completes early does not appear twice", async () => {
    const world = new RegisterWorld(1);
    await world.boot();
    const transport = world.clientTransport();
    const proposals = new Set<Digest>();
    let overtaking: Promise<unknown> | undefined;
    const ask: typeof transport.ask = async (server, wire, options) => {
      const request = decodeRequest(wire);
      if (request.ok && request.value.kind === "prepare") {
        proposals.add(request.value.proposal.id);
        const other = async (): Promise<void> => {
          for (const text of "ab")
            await world.client().write("stable", Buffer.from(text), world.signer("q"));
        };
        overtaking ??= other();
        await overtaking;
      }
      return transport.ask(server, wire, options);
    };
    const way = Object.create(transport, { ask: { value: ask } });
    const client = new RegisterClient({ way, verifier: world.verifier, nowMs: () => world.nowMs });
    await within(world, client.write("stable", Buffer.from("v"), world.signer("p")));
    assert.equal(proposals.size, 1, "it signs its value for one timestamp only");
  });

  test("an old writer that stalls its values does not hold up the transfer", async () => {
    const world = new RegisterWorld(1);
    await world.boot();
    for (let i = 0; i < 8; i++)
      await within(world, world.client().write(`n${i}`, Buffer.from("v"), world.signer("p")));
    world.delayMs = 1;
    world.host("h0").corrupt("stalling");
    // Its inventory arrives first.
    for (const to of ["h1", "h2", "h3"]) world.heldUntilMs.set(`h4 ${to}`, world.nowMs + 200);
    world.begin(world.hosts.slice(4, 8), 1);
    await world.run(1500);
    assert.ok(world.host("h4").isReady);
  });

  test("a writer that was away becomes complete, although the old ones are turned off", async () => {
    const world = new RegisterWorld(3);
    await world.boot();
    const host = (i: number): RegisterHost => world.host(`h${i}`);
    host(0).crash();
    world.begin([0, 1, 4, 5].map(host), 100);
    await world.run(20_000);
    for (const old of [2, 3]) host(old).crash();
    void host(0).boot(1);
    await world.run(60_000);
    // Another one loses its disk, and needs all three others.
    host(4).crash();
    host(4).store.clear();
    void host(4).boot(1, false);
    await world.run(120_000);
    assert.ok(host(4).isReady);
  });

  test("a proposal of the last possible time, handed over by a liar, gets no consent", async () => {
    const world = new RegisterWorld(5);
    await world.boot();
    const [mallory, alice] = [world.signer("mallory"), world.signer("alice")];
    await within(world, world.client().write("stable", Buffer.from("a"), alice));
    const { group } = world.newest;
    const at = { n: timestampMax, client: mallory.publicKey };
    const proposal = signProposal(
      { group, name: "stable", at, value: Buffer.from("last") },
      mallory,
    );
    const store = new RegisterStore({ get: () => undefined, range: () => [], keys: () => [] });
    store.propose(proposal);
    const entries = [...store.writes].flatMap(([key, value]) =>
      key.startsWith(registerKeys.start) && value !== undefined ? [[key, value] as const] : [],
    );
    const view = {
      get: (key: string) => new Map(entries).get(key),
      range: () => entries,
      keys: () => [],
    };
    const liar = world.host("h0");
    const answer = liar.respond.bind(liar);
    liar.respond = async (wire) => {
      const decoded = decodeRequest(wire);
      if (!decoded.ok || (decoded.value.kind !== "inventory" && decoded.value.kind !== "fetch"))
        return answer(wire);
      return respondToTransfer(view, decoded.value, {
        group,
        author: 0,
        signer: world.signer("h0 node"),
      });
    };
    world.begin(
      [0, 1, 4, 5].map((i) => world.host(`h${i}`)),
      200,
    );
    await world.run(5000);
    const handed = registerKeys.open("stable", mallory.publicKey);
    assert.ok(world.host("h4").store.get(handed) !== undefined, "the liar is heard");
    const request = { epoch: 1, nonce: "0".repeat(64) as Digest, isGuess: false, rivals: [] };
    const wire = encodeRequest({ kind: "prepare", ...request, proposal, base: undefined });
    const { network, verifier } = { network: world.newest, verifier: world.verifier };
    for (const name of ["h1", "h4", "h5"]) {
      const response = await within(world, world.host(name).respond(wire));
      const reply = response instanceof Uint8Array ? decodeReply(response) : undefined;
      assert.ok(reply?.ok, name);
      const author = network.writers.findIndex((writer) => writer.name === name);
      const statement = { id: proposal.id, author, signature: reply.value.signature };
      assert.ok(!isStatementSigned("register-consent", { network, verifier }, statement), name);
    }
    const written = await within(world, world.client().write("stable", Buffer.from("b"), alice));
    assert.ok(written !== undefined && !(written instanceof Error), String(written));
  });

  test("registers that are read together are from one moment", async () => {
    const world = new RegisterWorld(3);
    await world.boot();
    const publisher = world.signer("publisher");
    const names = ["first", "then"];
    let isWriting = true;
    // Every value is written to the first name before the other one.
    const writing = async (): Promise<void> => {
      const client = world.client();
      for (let i = 1; i <= 60; i++)
        for (const name of names) {
          await client.write(name, Buffer.from([i]), publisher);
          if (i % 3 === 0) await world.sleep(60);
        }
      isWriting = false;
    };
    const wrong = { apart: 0, together: 0 };
    const reading = async (mode: keyof typeof wrong): Promise<void> => {
      const client = world.client();
      const apart = async () => [await client.read("first"), await client.read("then")];
      while (isWriting) {
        const read = mode === "apart" ? await apart() : await client.readTogether(names);
        const [first = 0, then = 0] = read.map(({ record }) => record?.value?.[0] ?? 0);
        if (then > first) wrong[mode]++;
      }
    };
    const all = Promise.all([writing(), reading("apart"), reading("together")]);
    assert.ok(Array.isArray(await within(world, all)));
    assert.ok(wrong.apart > 0, "one after the other, they can contradict each other");
    assert.equal(wrong.together, 0);
  });

  test("concurrent writes with one key all complete, and readers agree on one value", async () => {
    // With three slots, seed 26 once ended with a name that the key could never write again.
    for (let seed = 1; seed <= 40; seed++) {
      const world = new RegisterWorld(seed);
      await world.boot();
      const publisher = world.signer("publisher");
      const texts = ["a", "b", "c", "d", "e"].slice(0, seed % 2 === 0 ? 3 : 5);
      const written = await within(
        world,
        Promise.all(
          texts.map((text) => world.client().write("stable", Buffer.from(text), publisher)),
        ),
      );
      assert.ok(Array.isArray(written), `seed ${seed}: ${String(written)}`);
      const [one, two] = [await textOf(world, world.client()), await textOf(world, world.client())];
      assert.ok(one === two && /^[a-e]$/.test(one), `${one} ${two}`);
    }
  });
});
