// Tier: quick
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { SimStateStore } from "../../../sim/kernel/stores.ts";
import { compareText, type Digest, limits, Prng } from "../../../src/core/base/index.ts";
import { read } from "../../../src/core/codec/index.ts";
import { successorOf } from "../../../src/core/committee/index.ts";
import { isSignedBy, signBatch } from "../../../src/core/register/batch-signature.ts";
import { statementBytes } from "../../../src/core/register/certificate.ts";
import {
  admitTransferred,
  decodeReply,
  encodeReading,
  fetchedShape,
  findNewestRecord,
  inventoryEntryShape,
  isCertified,
  isLater,
  isValidRecord,
  type Proposal,
  pageShape,
  type RegisterRecord,
  RegisterServer,
  respondToTransfer,
  verifyReading,
  verifyReadReply,
} from "../../../src/core/register/index.ts";
import { encodeReply } from "../../../src/core/register/messages.ts";
import { encodeRecord } from "../../../src/core/register/record.ts";
import { RegisterStore } from "../../../src/core/register/register-store.ts";
import { RegisterServers, signer, verifier } from "../../support/registers/register-servers.ts";
import { tier } from "../../support/scope.ts";

const all = [0, 1, 2, 3];
const nonceOf = (letter: string): Digest => letter.repeat(64) as Digest;

describe("a register server", () => {
  test("a server consents to one value per time, and to the next time once that is written", () => {
    const net = new RegisterServers();
    const one = net.propose("alice", "stable", 1, "one");
    const votes = net.consents(one, all);
    assert.equal(votes.length, 4);
    assert.equal(net.consents(net.propose("alice", "stable", 1, "other"), all).length, 0);
    assert.equal(net.consents(net.propose("alice", "stable", 2, "two"), all).length, 0);
    assert.equal(net.consents(net.propose("bob", "stable", 1, "bob's"), all).length, 4);
    for (const author of all) net.ask(author, { kind: "write", record: net.record(one, votes) });
    assert.equal(net.consents(net.propose("alice", "stable", 2, "two"), all).length, 4);
  });

  test("a server keeps the last records of a name, in whatever order they come", () => {
    const net = new RegisterServers();
    const records = Array.from({ length: 30 }, (_, i) => {
      const proposal = net.propose("alice", "a", i + 1, `${i}`);
      const record = net.record(proposal, net.consents(proposal, [1, 2, 3]));
      for (const author of [1, 2, 3]) net.ask(author, { kind: "write", record });
      return record;
    });
    for (const record of new Prng(1).shuffled(records)) net.ask(0, { kind: "write", record });
    const last = records.slice(-1 - limits.registerPastMax, -1).toReversed();
    for (const store of net.stores) {
      const kept = [...new RegisterStore(store).past("a")].map((wire) => Buffer.from(wire));
      assert.deepEqual(
        kept,
        last.map((record) => Buffer.from(encodeRecord(record))),
      );
    }
  });

  test("a server refuses bad signatures, revoked clients, too many bytes and far times", () => {
    const net = new RegisterServers();
    const put = (proposal: Proposal) =>
      net.ask(0, { kind: "prepare", proposal, isGuess: false, base: undefined, rivals: [] });
    const good = net.propose("alice", "a", 1, "x");
    assert.equal(put({ ...good, signature: new Uint8Array(64) }), "BAD_SIGNATURE");
    net.revoked.add(signer("alice").publicKey);
    assert.equal(put(good), "NOT_PERMITTED");
    for (const n of [2, 3, 2 ** 40]) {
      const reply = put(net.propose("bob", "a", n, "x"));
      assert.ok(typeof reply !== "string" && reply.body !== undefined, `no consent to time ${n}`);
    }
    const most = Buffer.alloc(6);
    most.writeUIntBE(limits.registerBytesPerClientMax + 1, 0, 6);
    net.stores[0]?.write([[`b/${signer("bob").publicKey}`, most]]);
    assert.equal(put(net.propose("bob", "a", 1, "x")), "OVER_QUOTA");
  });

  test("a server stores only records to which a quorum of distinct writers consented", () => {
    const net = new RegisterServers();
    const one = net.propose("alice", "a", 1, "x");
    const votes = net.consents(one, all);
    const [a, b, c] = votes;
    assert.ok(a !== undefined && b !== undefined && c !== undefined);
    const stored = all.map((author) => {
      const message = statementBytes("register-stored", { epoch: 0, id: one.id });
      return [author, signer(`cosign ${author}`).sign(message)] as const;
    });
    for (const wrong of [[a, b], [a, a, b], [a, b, [c[0], a[1]] as const], stored]) {
      const record = net.record(one, wrong);
      for (const author of all)
        assert.equal(net.ask(author, { kind: "write", record }), "NOT_CERTIFIED");
    }
    const later = { ...net.record(one, votes), consents: { epoch: 1, votes } };
    assert.equal(net.ask(0, { kind: "write", record: later }), "NOT_CERTIFIED");
    assert.ok(
      typeof net.ask(0, { kind: "write", record: net.record(one, [a, b, c]) }) !== "string",
    );
    assert.ok(
      !isCertified(
        "register-stored",
        { network: net.network, verifier },
        { id: one.id, certificate: { epoch: 0, votes } },
      ),
    );
  });

  test("requests and consents count only in their own epoch, even with the same keys", () => {
    const net = new RegisterServers();
    const { configuration } = net.network;
    const next = successorOf(net.network, {
      configuration: { ...configuration, epoch: 1 },
      at: {
        size: 1,
        root: new Uint8Array(32),
        note: "",
        commit: { index: 1, digest: nonceOf("1") },
      },
      tsMs: 1,
    });
    assert.ok(next.ok);
    const network = next.value;
    const by = signer("cosign 0");
    const view = net.stores[0];
    assert.ok(view !== undefined);
    const server = new RegisterServer({
      network,
      author: 0,
      signer: by,
      verifier,
      view,
      mayWrite: () => true,
    });
    const codeIn = (epoch: number): string => {
      const said = server.handle({ kind: "read", name: "a", epoch, nonce: nonceOf("1") });
      return said.ok ? "" : said.error.code;
    };
    assert.deepEqual([0, 1, 2].map(codeIn), ["OTHER_EPOCH", "", "BEHIND"]);
    const one = net.propose("alice", "a", 1, "x");
    const votes = net.consents(one, all);
    const isGood = (epoch: number): boolean =>
      isCertified(
        "register-consent",
        { network, verifier },
        { id: one.id, certificate: { epoch, votes: votes.slice(0, 3) } },
      );
    assert.deepEqual([0, 1].map(isGood), [true, false]);
  });

  test("a new server takes over prepared writes, and consents to no rival ones", () => {
    const net = new RegisterServers();
    const one = net.propose("alice", "a", 1, "kept for later");
    assert.equal(net.consents(one, [0]).length, 1);
    const [old, view] = [net.stores[0], new SimStateStore(() => undefined)];
    assert.ok(old !== undefined);
    const [group, nonce] = [net.network.group, nonceOf("1")];
    const by = { group, author: 0, signer: signer("node 0") };
    const bodyOf = (request: Parameters<typeof respondToTransfer>[1]): Uint8Array => {
      const reply = decodeReply(respondToTransfer(old, request, by));
      return (reply.ok ? reply.value.body : undefined) ?? new Uint8Array(0);
    };
    const about = { epoch: 1, nonce, sourceEpoch: 0 };
    const page = read(
      bodyOf({ kind: "inventory", after: "", ...about }),
      pageShape(inventoryEntryShape),
      "page",
    );
    assert.ok(page.ok && page.value.items.length === 1);
    const keys = page.value.items.map(({ key }) => key);
    const found = read(bodyOf({ kind: "fetch", keys, ...about }), fetchedShape, "registers");
    assert.ok(found.ok);
    const trust = { network: net.network, verifier, mayWrite: () => true };
    for (const [key, stored] of found.value) {
      const refused = { ...trust, mayWrite: () => false };
      assert.equal(
        admitTransferred(view, { key, stored, isVouched: false }, refused)?.writes.size,
        0,
      );
      assert.equal(
        admitTransferred(view, { key: `${key}1`, stored, isVouched: true }, trust),
        undefined,
      );
      view.write(admitTransferred(view, { key, stored, isVouched: false }, trust)?.writes ?? []);
    }
    const server = new RegisterServer({
      network: net.network,
      author: 1,
      signer: signer("cosign 1"),
      verifier,
      view,
      mayWrite: () => true,
    });
    const consentTo = (proposal: Proposal): boolean => {
      const about = { kind: "prepare", isGuess: false, base: undefined, rivals: [] } as const;
      const handled = server.handle({ epoch: 0, nonce, proposal, ...about });
      return handled.ok && handled.value.reply.body === undefined;
    };
    assert.ok(!consentTo(net.propose("alice", "a", 1, "other")));
    assert.ok(!consentTo(net.propose("alice", "a", 2, "other")));
    assert.ok(consentTo(one));
    for (const key of ["r/a!c", ...keys])
      assert.equal(
        admitTransferred(view, { key, stored: new Uint8Array(40), isVouched: true }, trust),
        undefined,
      );
  });
});

test("each message signed in a batch verifies by itself, and no other message does", () => {
  const by = signer("cosign 0");
  for (let size = 1; size <= 40; size++) {
    const messages = Array.from({ length: size }, (_, i) => Buffer.from(`message ${i}`));
    const signatures = signBatch(messages, by);
    for (const [i, message] of messages.entries()) {
      const signature = signatures[i] ?? new Uint8Array(0);
      const isGood = (of: { message: Uint8Array; signature: Uint8Array }): boolean =>
        isSignedBy(by.publicKey, of, verifier);
      assert.ok(isGood({ message, signature }), `${i} of ${size}`);
      assert.ok(!isGood({ message: Buffer.from("other"), signature }));
      assert.ok(!isSignedBy(signer("cosign 1").publicKey, { message, signature }, verifier));
      if (size === 1) continue;
      for (const at of [3, 65, 67, signature.length - 1]) {
        const bent = Uint8Array.from(signature);
        bent[at] = (bent[at] ?? 0) ^ 1;
        assert.ok(!isGood({ message, signature: bent }), `${i} of ${size}, bent at ${at}`);
      }
      for (const length of [0, 63, 65, 68, signature.length - 32])
        assert.ok(!isGood({ message, signature: signature.subarray(0, length) }));
    }
  }
});

describe("a client that loses its right", () => {
  /**
   * The client prepares what it can while one of four servers signs everything and others write too. Returns how many
   * prepared writes would replace the newest record if they were released later.
   */
  function released(seed: number, isHonestAboutTimes: boolean): number {
    const random = new Prng(seed);
    const net = new RegisterServers();
    const liar = random.below(4);
    const by = signer(`cosign ${liar}`);
    const votes = new Map<Digest, Map<number, Uint8Array>>();
    const proposals: Proposal[] = [];
    let head = { n: 0, client: signer("alice").publicKey };
    for (let i = 0; i < 60; i++) {
      if (random.chance(0.05)) {
        head = net.store(`other ${random.below(4)}`, "a", head.n + 1).at;
      }
      const isNew = proposals.length === 0 || random.chance(0.5);
      const n = Math.max(1, head.n - 1) + random.below(4);
      const known = proposals.filter(({ at }) => at.n === n);
      const old = proposals[random.below(proposals.length)];
      const proposal = isNew || old === undefined ? net.propose("alice", "a", n, `${i}`) : old;
      if (isHonestAboutTimes && known.length > 0 && !proposals.includes(proposal)) continue;
      if (!proposals.includes(proposal)) proposals.push(proposal);
      const to = random.shuffled(all.filter((one) => one !== liar)).slice(0, 1 + random.below(3));
      const rivals = proposals.filter(({ at }) => at.n === proposal.at.n - 1).slice(-2);
      const of = votes.get(proposal.id) ?? new Map<number, Uint8Array>();
      votes.set(proposal.id, of);
      for (const [author, signature] of net.consents(proposal, to, rivals))
        of.set(author, signature);
      of.set(liar, by.sign(statementBytes("register-consent", { epoch: 0, id: proposal.id })));
    }
    const isPrepared = ({ id }: Proposal): boolean => (votes.get(id)?.size ?? 0) >= 3;
    return proposals.filter((one) => isPrepared(one) && isLater(one.at, head)).length;
  }

  for (const [count, when] of [
    [80, tier("ci")],
    [400, tier("long")],
  ] as const)
    test(
      `a client has one prepared write per name, or up to nine if it ever signed rival values (${count} seeds)`,
      when,
      () => {
        const seeds = Array.from({ length: count }, (_, seed) => seed);
        const honest = seeds.map((seed) => released(seed, true));
        const other = seeds.map((seed) => released(seed, false));
        const most = Math.max(...other);
        assert.ok(Math.max(...honest) === 1 && most > 1 && most <= 9, `${most}`);
      },
    );

  test("a client's next write waits until a later one than its last is written", () => {
    const [early = "", late = ""] = ["alice", "bob"].sort((a, b) =>
      compareText(signer(a).publicKey, signer(b).publicKey),
    );
    const net = new RegisterServers();
    assert.equal(net.consents(net.propose(late, "a", 1, "one"), all).length, 4);
    net.store(early, "a", 1);
    const next = net.propose(late, "a", 2, "two");
    assert.equal(net.consents(next, all).length, 0, "its first write would still be the newest");
    net.store(early, "a", 2);
    assert.equal(net.consents(next, all).length, 4);
  });

  test("a client can continue after signing rival values, eight times in a row", () => {
    const net = new RegisterServers();
    const rivalsAt = (n: number) =>
      ["one", "two"].map((value) => net.propose("alice", "a", n, value));
    let before = rivalsAt(1);
    const [one, two] = before;
    assert.ok(one !== undefined && two !== undefined);
    assert.deepEqual([net.consents(one, [0, 1]).length, net.consents(two, all).length], [2, 2]);
    for (let n = 2; n <= 9; n++) {
      const next = rivalsAt(n);
      const [left, right] = next;
      assert.ok(left !== undefined && right !== undefined);
      assert.equal(net.consents(left, all).length, 0, "it must show both");
      assert.equal(net.consents(left, [0, 1], before).length, 2, `time ${n}`);
      assert.equal(net.consents(right, all, before).length, 2, "neither can ever be written");
      before = next;
    }
    const last = net.propose("alice", "a", 10, "last");
    assert.equal(net.consents(last, all, before).length, 0);
    net.store("bob", "a", 1);
    assert.equal(
      net.consents(last, all, before).length,
      4,
      "a write by another key frees the name",
    );
    // Forged rivals are ignored.
    const forged = { ...two, signature: one.signature };
    const other = new RegisterServers();
    assert.equal(other.consents(one, all).length, 4);
    const three = net.propose("alice", "a", 2, "three");
    assert.equal(other.consents(three, all, [one, forged]).length, 0);
  });
});

describe("Alice and Bob share a file on servers of which one is malicious", () => {
  function written(...values: readonly string[]): {
    net: RegisterServers;
    records: RegisterRecord[];
  } {
    const net = new RegisterServers();
    const records = values.map((value, i) => {
      const proposal = net.propose("alice", "file", i + 1, value);
      const record = net.record(proposal, net.consents(proposal, all));
      for (const author of all) net.ask(author, { kind: "write", record });
      return record;
    });
    return { net, records };
  }

  test("a server claims to have what it lacks: every quorum still shows it", () => {
    const { net, records } = written("first");
    // Server 2 never got the write, and server 3 only claimed to store it.
    for (const author of [2, 3]) net.stores[author]?.clear();
    const trust = { network: net.network, verifier };
    const question = { name: "file", nonce: nonceOf("a") };
    const answers = all.map((author) => {
      const reply = net.ask(author, { kind: "read", name: "file" }, question.nonce);
      assert.ok(typeof reply !== "string");
      return verifyReadReply(trust, question, encodeReply(reply)) ?? assert.fail();
    });
    for (const silent of all) {
      const quorum = answers.filter(({ author }) => author !== silent);
      const held = new Map(quorum.map(({ author, record }) => [author, record]));
      const { record, holders } = findNewestRecord(held, trust);
      assert.equal(record?.id, records[0]?.id, `without server ${silent}`);
      assert.deepEqual(
        [...holders],
        [0, 1].filter((author) => author !== silent),
      );
    }
  });

  test("a server shows an old version: the newest one counts", () => {
    const {
      net,
      records: [old, now],
    } = written("old", "now");
    const held = new Map([
      [0, old],
      [1, now],
      [2, now],
    ]);
    const { record, holders } = findNewestRecord(held, { network: net.network, verifier });
    assert.equal(record?.id, now?.id);
    assert.deepEqual([...holders], [1, 2], "server 0 gets the newest version before Bob does");
  });

  test("a server invents a version: it lacks the client's signature or a quorum's consent", () => {
    const { net, records } = written("now");
    const now = records[0];
    assert.ok(now !== undefined);
    const made = { ...net.propose("mallory", "file", 9, "made up") };
    const votes = all.map(
      (author) => [author, signer("cosign 3").sign(new Uint8Array(1))] as const,
    );
    for (const record of [
      net.record(made, votes),
      { ...now, at: { ...now.at, n: 9 }, signature: now.signature, id: made.id },
    ]) {
      const held: ReadonlyMap<number, RegisterRecord> = new Map([
        [0, record],
        [1, now],
        [2, now],
      ]);
      assert.equal(findNewestRecord(held, { network: net.network, verifier }).record?.id, now.id);
      assert.ok(!isValidRecord({ network: net.network, verifier }, record));
    }
  });

  test("a server repeats an old response to Bob: it lacks the nonce of his request", () => {
    const {
      net,
      records: [old],
    } = written("old");
    const asked = (author: number, letter: string): Uint8Array => {
      const reply = net.ask(author, { kind: "read", name: "file" }, nonceOf(letter));
      assert.ok(typeof reply !== "string");
      return encodeReply(reply);
    };
    const before = all.map((author) => asked(author, "a"));
    const question = { name: "file", nonce: nonceOf("b") };
    const trust = { network: net.network, verifier };
    assert.equal(verifyReadReply(trust, question, before[0] ?? new Uint8Array(0)), undefined);
    const stored = { epoch: 0, votes: [] };
    const replayed = verifyReading(trust, question, encodeReading({ replies: before, stored }));
    assert.ok(!replayed.ok && replayed.error.code === "NO_QUORUM");
    const fresh = all.map((author) => asked(author, "b"));
    const read = verifyReading(trust, question, encodeReading({ replies: fresh, stored }));
    assert.ok(read.ok && read.value?.id === old?.id);
    const twice = verifyReading(
      trust,
      question,
      encodeReading({ replies: [fresh[0], fresh[0], fresh[1]] as Uint8Array[], stored }),
    );
    assert.ok(!twice.ok, "one server counts once");
  });
});
