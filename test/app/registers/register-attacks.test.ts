// Tier: quick
import assert from "node:assert/strict";
import { describe, type TestContext, test } from "node:test";
import type { SimStateStore } from "../../../sim/kernel/stores.ts";
import { type Digest, fromHex, limits } from "../../../src/core/base/index.ts";
import { encode } from "../../../src/core/codec/index.ts";
import type { Network } from "../../../src/core/committee/index.ts";
import {
  decodeRecord,
  encodeRecord,
  encodeRequest,
  findNewestRecord,
  isValidRecord,
  type RegisterRecord,
  type RegisterRequest,
  signProposal,
  storedChecksum,
  storedWire,
} from "../../../src/core/register/index.ts";
import { encodeRegisterState } from "../../../src/core/register/messages.ts";
import { proposalValue } from "../../../src/core/register/proposal.ts";
import {
  clientOf,
  type Lie,
  nextOf,
  RegisterHosts,
  until,
} from "../../support/registers/register-committees.ts";
import { RegisterServers, signer, verifier } from "../../support/registers/register-servers.ts";
import { tier } from "../../support/scope.ts";

const all = [0, 1, 2, 3];
const text = (record: RegisterRecord | undefined): string =>
  Buffer.from(record?.value ?? []).toString();
const isAbout = (kind: RegisterRequest["kind"], body: Uint8Array): Lie => {
  return (author, request) => (author === 3 && request.kind === kind ? body : undefined);
};
const writeAll = (net: RegisterServers, ...of: readonly [name: string, value: string][]): void => {
  for (const [i, [name, value]] of of.entries()) {
    const n = of.slice(0, i + 1).filter(([one]) => one === name).length;
    const proposal = net.propose("alice", name, n, value);
    const record = net.record(proposal, net.consents(proposal, all));
    for (const author of all) net.ask(author, { kind: "write", record });
  }
};
const heldAt = (store: SimStateStore | undefined, name: string): RegisterRecord | undefined => {
  const stored = store?.get(`r/${name}!c`);
  const record = stored && decodeRecord(storedWire(stored));
  return record?.ok === true ? record.value : undefined;
};

/** A client asks servers in random order. This draw always puts the last server, which lies, among the first. */
const askLiarFirst = (t: TestContext): void => {
  let drawn = 0;
  t.mock.method(Math, "random", () => (drawn++ % 4 === 3 ? 0 : 0.5));
};

describe("a client's register operations while one of four servers lies", () => {
  test("a refusal with another register's value does not lose an acknowledged write", async (t) => {
    askLiarFirst(t);
    const net = new RegisterServers();
    writeAll(net, ["busy", "1"], ["busy", "2"], ["busy", "3"], ["x", "1"], ["x", "2"]);
    const busy = encodeRegisterState(
      storedWire(net.stores[3]?.get("r/busy!c") ?? Buffer.of()),
      undefined,
    );
    for (let i = 0; i < 20; i++) {
      await clientOf(net, isAbout("prepare", busy)).write(
        "x",
        Buffer.from(`${i}`),
        signer(i === 0 ? "alice" : `${i}`),
      );
      assert.equal(text((await clientOf(net).read("x")).record), `${i}`);
    }
  });

  test("refusals without reason or with forged proposals do not stop a write", async () => {
    for (const n of [4, 13]) {
      const net = new RegisterServers(n);
      const { f } = net.network.faults;
      const lie: Lie = (author, request) => {
        if (author < n - f || request.kind !== "prepare") return undefined;
        const { group, name, at } = request.proposal;
        const later = { n: 99, client: at.client };
        const { body } = signProposal(
          { group, name, at: later, value: undefined },
          signer("mallory"),
        );
        const forged = encode([body, new Uint8Array(64)]);
        return encodeRegisterState(undefined, author % 2 === 0 ? undefined : forged);
      };
      for (let i = 0; i < 10; i++)
        await clientOf(net, lie).write(`x${i}`, Buffer.from("v"), signer("alice"));
    }
  });

  test("a reader completes a half-finished write although the liar omits its proof", async () => {
    for (let i = 0; i < 20; i++) {
      const net = new RegisterServers();
      const proposal = net.propose("alice", "x", 1, "half written");
      const record = net.record(proposal, net.consents(proposal, [0, 1, 2]));
      net.ask(0, { kind: "write", record });
      const bare = { ...record, consents: { epoch: 0, votes: [] } };
      const lie = isAbout("read", encodeRegisterState(encodeRecord(bare), undefined));
      assert.match(text((await clientOf(net, lie).read("x")).record), /^(half written)?$/);
    }
  });

  test("once a half-finished write was read, a read without its only holder returns it too", async () => {
    const net = new RegisterServers();
    const proposal = net.propose("alice", "x", 1, "half written");
    net.ask(0, { kind: "write", record: net.record(proposal, net.consents(proposal, [0, 1, 2])) });
    for (const away of [3, 0]) {
      const client = clientOf(net, (author) => (author === away ? new Error("down") : undefined));
      assert.equal(text((await client.read("x")).record), "half written");
    }
  });

  for (const reason of ["nothing", "the proposal itself"])
    test(`a refusal that shows ${reason} costs no second attempt`, async (t) => {
      askLiarFirst(t);
      const asked: number[] = [];
      const client = clientOf(new RegisterServers(), (author, request) => {
        if (request.kind !== "prepare") return undefined;
        asked.push(author);
        const open = reason === "nothing" ? undefined : encode(proposalValue(request.proposal));
        return author === 3 ? encodeRegisterState(undefined, open) : undefined;
      });
      await client.write("x", Buffer.from("v"), signer("alice"));
      assert.deepEqual(asked.sort(), all);
    });

  test("a write continues if more than f servers refuse with a later record alone", async () => {
    const net = new RegisterServers();
    const later = net.propose("bob", "x", 1, "later");
    const record = net.record(later, net.consents(later, all));
    const client = clientOf(net, (_, request) =>
      request.kind === "prepare" && request.base === undefined
        ? encodeRegisterState(encodeRecord(record), undefined)
        : undefined,
    );
    assert.equal((await client.write("x", Buffer.from("v"), signer("alice"))).record.at.n, 2);
  });

  test("servers reject a record with a corrupted signature, and a valid one replaces it", () => {
    const net = new RegisterServers();
    writeAll(net, ["x", "old"]);
    const proposal = net.propose("alice", "x", 2, "new");
    const record = net.record(proposal, net.consents(proposal, [0, 1, 2]));
    const spoiled = { ...record, signature: new Uint8Array(64) };
    assert.equal(net.ask(1, { kind: "write", record: spoiled }), "NOT_CERTIFIED");
    for (const author of [0, 1]) net.ask(author, { kind: "write", record });
    const [one, two] = [heldAt(net.stores[1], "x"), heldAt(net.stores[2], "x")];
    const held = new Map([
      [1, one],
      [2, two],
      [3, two],
    ]);
    assert.equal(text(findNewestRecord(held, { network: net.network, verifier }).record), "new");
  });

  test("a listing is correct although the liar repeats pages or adds names", async (t) => {
    const net = new RegisterServers();
    // Long values, so that the liar's page counts as full.
    const names = Array.from({ length: 130 }, (_, i) => `a${1000 + i}`);
    const long = "v".repeat(limits.registerValueBytesMax);
    for (const name of ["0", ...names, "a2000"]) writeAll(net, [name, long]);
    const pageOf = (some: readonly string[], until: string | null): Uint8Array => {
      const records = some.flatMap((name) => heldAt(net.stores[3], name) ?? []);
      return encode([records.map(encodeRecord), until]);
    };
    askLiarFirst(t);
    for (const page of [pageOf(names, "a1129"), pageOf(["0"], null)]) {
      const found: string[] = [];
      for await (const { name } of clientOf(net, isAbout("browse", page)).list("a"))
        found.push(name);
      assert.deepEqual(found, [...names, "a2000"]);
    }
  });

  test("a listing ends although the liar invents names without end", tier("ci"), async (t) => {
    const net = new RegisterServers();
    askLiarFirst(t);
    writeAll(net, ["a", "1"], ["b", "2"]);
    // Signed for the earliest possible time.
    const made = (name: string): Uint8Array => {
      const body = encode([fromHex(net.network.group), name, 0, new Uint8Array(32), null]);
      const proposal = { ...net.propose("mallory", name, 1, "made up"), body };
      return encodeRecord({ ...proposal, consents: { epoch: 0, votes: [] } });
    };
    let pages = 0;
    const lie: Lie = (author, request) => {
      if (author !== 3 || request.kind !== "browse") return undefined;
      const from = `a${pages++}`.padEnd(9, "a");
      const names = Array.from(
        { length: limits.registersListedMax },
        (_, i) => `${from}${1e5 + i}`,
      );
      return encode([names.map(made), names.at(-1) ?? null]);
    };
    const found: string[] = [];
    for await (const record of clientOf(net, lie).list()) found.push(record.name);
    assert.deepEqual(found, ["a", "b"]);
    assert.ok(pages <= 2, `the liar was asked for ${pages} pages`);
  });
});

test("a listing is complete although one server lacks half of the names", tier("ci"), async () => {
  const net = new RegisterServers();
  const names = Array.from(
    { length: 2 * limits.registersListedMax + 40 },
    (_, i) => `n${1000 + i}`,
  );
  for (const [i, name] of names.entries()) {
    const proposal = net.propose("alice", name, 1, "v");
    const record = net.record(proposal, net.consents(proposal, all));
    for (const author of i % 2 === 0 ? all : [0, 1, 3]) net.ask(author, { kind: "write", record });
  }
  const listed: string[] = [];
  const silent: Lie = (author) => (author === 3 ? new Error("reset") : undefined);
  for await (const { name } of clientOf(net, silent).list()) listed.push(name);
  assert.deepEqual(listed, names);
});

test("a listing takes every beginning of a name, and is empty for other prefixes", async () => {
  const net = new RegisterServers();
  const name = "a/".padEnd(limits.registerNameBytesMax, "b");
  const proposal = net.propose("alice", name, 1, "v");
  const record = net.record(proposal, net.consents(proposal, all));
  for (const author of all) net.ask(author, { kind: "write", record });
  const listed = async (prefix: string): Promise<readonly string[]> => {
    const names: string[] = [];
    for await (const one of clientOf(net, () => undefined).list(prefix)) names.push(one.name);
    return names;
  };
  for (const prefix of ["", "a", "a/", name]) assert.deepEqual(await listed(prefix), [name]);
  for (const prefix of [`${name}b`, "\uFEFFa", "a\0", "/"])
    assert.deepEqual(await listed(prefix), []);
});

test("after a storage error, a host acknowledges no write any more", async () => {
  const net = new RegisterServers();
  const hosts = new RegisterHosts(net);
  await hosts.enter(net.network, [0]);
  const store = net.stores[0];
  assert.ok(store !== undefined);
  const { flushed } = store;
  store.flushed = () => Promise.reject(new Error("no space left"));
  const write = async (name: string): Promise<void> => {
    const proposal = net.propose("alice", name, 1, "v");
    const record = net.record(proposal, net.consents(proposal, all));
    const request = { kind: "write", epoch: 0, nonce: "1".repeat(64), record } as RegisterRequest;
    await hosts.replicas[0]?.respond(encodeRequest(request));
  };
  await assert.rejects(write("x"), /no space/);
  store.flushed = flushed;
  await assert.rejects(write("x"), /no space/);
  await assert.rejects(write("y"), /no space/);
});

describe("the hand-over to a new committee while one old member lies", () => {
  async function takeOver(
    net: RegisterServers,
    lie: Lie,
    change: (network: Network) => Network = (network) => network,
  ): Promise<RegisterHosts> {
    const hosts = new RegisterHosts(net);
    hosts.lie = lie;
    await hosts.enter(net.network, all);
    const next = change(nextOf(net.network, [4, 5, 6, 7]));
    await hosts.enter(next, [...all, 4]);
    return hosts;
  }

  async function handedOver(net: RegisterServers, lie: Lie): Promise<SimStateStore | undefined> {
    const hosts = await takeOver(net, lie);
    await until(() => hosts.replicas[4]?.isReady === true);
    await hosts.stop();
    return hosts.stores[4];
  }

  test("an older value, or the right one without proof, does not replace the newest", async () => {
    const net = new RegisterServers();
    writeAll(net, ["x", "old"]);
    const old = net.stores[3]?.get("r/x!c");
    assert.ok(old !== undefined);
    writeAll(net, ["x", "old"], ["x", "new"]);
    const now = heldAt(net.stores[3], "x");
    assert.ok(now !== undefined);
    const head = Uint8Array.from(net.stores[3]?.get("r/x!c") ?? []).subarray(0, 71);
    const bare = encodeRecord({ ...now, consents: { epoch: 0, votes: [] } });
    const answers = [old, Buffer.concat([head, bare])];
    for (const [liar, given] of [0, 3].flatMap((one) =>
      answers.map((given) => [one, given] as const),
    )) {
      const store = await handedOver(net, (author, request) =>
        author === liar && request.kind === "fetch"
          ? encode(request.keys.map((key) => [key, given]))
          : undefined,
      );
      const held = heldAt(store, "x");
      assert.equal(text(held), "new");
      assert.ok(held !== undefined && isValidRecord({ network: net.network, verifier }, held));
    }
  });

  test("a value that one honest member has is fetched after lost answers", async () => {
    const net = new RegisterServers();
    const proposal = net.propose("alice", "x", 1, "acknowledged");
    const record = net.record(proposal, net.consents(proposal, all));
    for (const author of [0, 2]) net.ask(author, { kind: "write", record });
    let lost = 0;
    const store = await handedOver(net, (author, request) => {
      const isLost = author === 0 && request.kind === "fetch" && lost++ < 2;
      if (author === 2 || isLost) return new Error("reset");
      if (author === 3) return request.kind === "inventory" ? encode([[], null]) : encode([]);
      return undefined;
    });
    assert.equal(text(heldAt(store, "x")), "acknowledged");
  });

  for (const n of [1, 3])
    test(`the liar cannot give the second value the timestamp ${n}`, async () => {
      const [net, earlier] = [new RegisterServers(), new RegisterServers()];
      writeAll(net, ["x", "old"], ["x", "new"]);
      writeAll(earlier, ["x", "old"]);
      const valueIn = ({ stores }: RegisterServers) => stores[3]?.get("r/x!c") ?? assert.fail();
      const entry = [
        "r/x!c",
        n,
        fromHex(signer("alice").publicKey),
        fromHex(storedChecksum(valueIn(net))),
      ];
      let isListed = false;
      const store = await handedOver(net, (author, { kind }) => {
        if (author !== 3) return isListed ? undefined : new Error("late");
        if (kind === "inventory") return encode([[entry], null]);
        isListed = true;
        return encode([["r/x!c", valueIn(earlier)]]);
      });
      assert.equal(text(heldAt(store, "x")), "new");
    });

  test("of two records with one timestamp, all keep and read the same", async () => {
    for (const isHighFirst of [true, false]) {
      const net = new RegisterServers();
      const [low, high] = ["A", "B"]
        .map((value) => net.propose("alice", "x", 1, value))
        .map((proposal) => net.record(proposal, new RegisterServers().consents(proposal, all)))
        .sort((a, b) => (a.id < b.id ? -1 : 1));
      assert.ok(low && high);
      for (const author of all)
        net.ask(author, { kind: "write", record: author < 2 === isHighFirst ? high : low });
      let isFetched = false;
      const store = await handedOver(net, (author, { kind }) => {
        isFetched ||= kind === "fetch";
        return author > 1 && !isFetched ? new Error("late") : undefined;
      });
      assert.equal(heldAt(store, "x")?.id, high.id);
      const records = new Map((isHighFirst ? [high, low] : [low, high]).entries());
      assert.equal(
        findNewestRecord(records, { network: net.network, verifier }).record?.id,
        high.id,
      );
    }
  });

  test("a member that stays fetches the writes that it missed, once another one is replaced", async (t) => {
    const net = new RegisterServers();
    const proposal = net.propose("alice", "x", 1, "missed");
    const record = net.record(proposal, net.consents(proposal, [1, 2, 3]));
    for (const author of [1, 2, 3]) net.ask(author, { kind: "write", record });
    const hosts = new RegisterHosts(net);
    t.after(() => hosts.stop());
    await hosts.enter(net.network, all);
    await hosts.enter(nextOf(net.network, [0, 1, 2, 4]), [...all, 4]);
    await until(() => text(heldAt(hosts.stores[0], "x")) === "missed");
  });

  test("past records that the liar withholds come from the others", async () => {
    const net = new RegisterServers();
    writeAll(net, ["x", "1"], ["x", "2"], ["x", "3"]);
    let isAsked = false;
    const store = await handedOver(net, (author, { kind }) => {
      if (author !== 3) return isAsked ? undefined : new Error("late");
      isAsked ||= kind === "fetch";
      return kind === "fetch" ? encode([]) : undefined;
    });
    assert.equal(store?.keys({ start: "r/x!o", end: "r/x!p" }).length, 2);
  });

  test("an endless inventory of the liar does not stop the hand-over", async () => {
    const net = new RegisterServers();
    writeAll(net, ["x", "v"]);
    let [pages, laterPages] = [0, 0];
    const store = await handedOver(net, (author, request) => {
      if (author !== 3) return undefined;
      if (request.kind !== "inventory") return encode([]);
      if (request.after !== "" && ++laterPages > 10) return new Error("enough");
      const client = Buffer.from(signer("mallory").publicKey, "hex");
      const from = `p/0${String(pages++).padStart(9, "0")}`;
      const items = Array.from({ length: limits.registersListedMax }, (_, i) => [
        ...[`${from}.${1e5 + i}`, 1, client, new Uint8Array(32)],
      ]);
      return encode([items, `${from}.${1e5 + items.length - 1}`]);
    });
    assert.equal(text(heldAt(store, "x")), "v");
    assert.equal(laterPages, 0, "no page follows one whose values it withholds");
  });

  test("proposals of clients without permission are not taken over", async () => {
    const net = new RegisterServers();
    const proposal = net.propose("stranger", "x", 1, "v");
    net.consents(proposal, [3]);
    const hosts = new RegisterHosts(net);
    hosts.mayWrite = false;
    await hosts.enter(net.network, all);
    await hosts.enter(nextOf(net.network, [4, 5, 6, 7]), [...all, 4]);
    await until(() => hosts.replicas[4]?.isReady === true);
    await hosts.stop();
    const kept = [...(hosts.stores[4]?.range({ start: "p/", end: "r0" }) ?? [])];
    assert.deepEqual(kept, []);
  });

  test("a member waits for a lost committee as long as it makes progress", async () => {
    const net = new RegisterServers();
    writeAll(net, ["x", "v"]);
    const lost = (network: Network): Network => {
      const { parent } = network;
      assert.ok(parent !== undefined);
      const refounded = { timeMs: 1, document: "0".repeat(64) as Digest, signers: [] };
      return { ...network, parent: { ...parent, at: { ...parent.at, refounded } } };
    };
    const asked = new Map<number, number>();
    // Two of four members are gone permanently. The other new ones are there, and have nothing.
    const isGone: Lie = (author) => {
      asked.set(author, (asked.get(author) ?? 0) + 1);
      return author === 2 || author === 3 ? new Error("gone") : undefined;
    };
    const hosts = await takeOver(net, isGone, lost);
    await until(() => heldAt(hosts.stores[4], "x") !== undefined);
    while (hosts.nowMs <= 30_000) {
      assert.equal(hosts.replicas[4]?.isReady, false);
      // The second request shows that the first was answered.
      const before = new Map(asked);
      await until(() => [5, 6, 7].every((i) => (asked.get(i) ?? 0) > (before.get(i) ?? 0) + 1));
      hosts.nowMs += 4000;
    }
    await until(() => hosts.replicas[4]?.isReady === true);
    await hosts.stop();
  });
});

describe("successive committees", () => {
  test("a late member fetches registers that the old committee has deleted", async () => {
    const net = new RegisterServers();
    writeAll(net, ["x", "v"]);
    const hosts = new RegisterHosts(net);
    await hosts.enter(net.network, all);
    const next = nextOf(net.network, [4, 5, 6, 7]);
    await hosts.enter(next, [...all, 4, 5, 6]);
    await until(() => [4, 5, 6].every((i) => hosts.replicas[i]?.isReady === true));
    for (const i of all) await hosts.replicas[i]?.removeAll();
    assert.equal(heldAt(hosts.stores[0], "x"), undefined);
    await hosts.enter(next, [7]);
    await until(() => hosts.replicas[7]?.isReady === true);
    await hosts.stop();
    assert.equal(text(heldAt(hosts.stores[7], "x")), "v");
  });

  test("a member that missed two replacements fetches from the committee between them", async () => {
    const net = new RegisterServers();
    writeAll(net, ["x", "v"]);
    const hosts = new RegisterHosts(net, 11);
    await hosts.enter(net.network, all);
    const one = nextOf(net.network, [4, 5, 6, 7]);
    await hosts.enter(one, [...all, 4, 5, 6]);
    await until(() => [4, 5, 6].every((i) => hosts.replicas[i]?.isComplete === true));
    for (const i of all) await hosts.replicas[i]?.removeAll();
    // Host 6 falls silent, so the last committee needs host 7 for a quorum of the one before.
    hosts.lie = (author) => (author === 6 ? new Error("no answer") : undefined);
    await hosts.enter(nextOf(one, [7, 8, 9, 10]), [...all, 4, 5, 7, 8, 9, 10]);
    await until(() => [7, 8, 9, 10].every((i) => hosts.replicas[i]?.isComplete === true));
    await hosts.stop();
    assert.equal(text(heldAt(hosts.stores[10], "x")), "v");
  });

  test("a member hands over the registers of an epoch that it never entered", async () => {
    const net = new RegisterServers();
    writeAll(net, ["x", "of the first epoch"]);
    const hosts = new RegisterHosts(net, 8);
    await hosts.enter(net.network, all);
    const one = nextOf(net.network, [4, 5, 6, 7]);
    const two = nextOf(one, [0, 1, 6, 7]);
    const three = nextOf(two, [4, 5, 6, 7]);
    await hosts.enter(three, [0]);
    const of = { epoch: 3, nonce: "1".repeat(64), after: "" };
    const about = (epoch: number): Uint8Array =>
      encodeRequest({ kind: "inventory", sourceEpoch: epoch, ...of } as RegisterRequest);
    const said = await Promise.all(
      [0, 1, 2].map((epoch) => hosts.replicas[0]?.respond(about(epoch))),
    );
    const codes = said.map((answer) => (answer?.ok === true ? "" : answer?.error.code));
    assert.deepEqual(codes, ["", "NOT_FOUND", "NOT_READY"]);
    await hosts.stop();
  });

  test("an interrupted deletion of the registers is completed at the next start", async () => {
    const net = new RegisterServers();
    writeAll(net, ["x", "v"], ["y", "v"]);
    const hosts = new RegisterHosts(net);
    await hosts.enter(net.network, all);
    const next = nextOf(net.network, [4, 5, 6, 7]);
    await hosts.enter(next, [0]);
    const store = net.stores[0];
    assert.ok(store !== undefined);
    const { flushed } = store;
    store.flushed = () => new Promise(() => undefined);
    void hosts.replicas[0]?.removeAll();
    store.flushed = flushed;
    const reborn = hosts.openReplica(store, 0);
    await reborn.enter(next, { isIntact: true });
    assert.deepEqual(
      [...store.range({ start: "b/", end: "r0" })].map(([key]) => key),
      ["m/periods", "m/whole"],
    );
  });
});

test("a batch decodes no request after one with too many items", async () => {
  const [replica] = new RegisterHosts(new RegisterServers(), 1).replicas;
  const dense = encode(Array(8 * limits.registersFetchedMax).fill(0));
  const [first, second] = (await replica?.respondToBatch([dense, encode([0])])) ?? [];
  assert.ok(first?.ok === false);
  assert.match(first.error.detail, /items/);
  assert.deepEqual(second, first);
});
