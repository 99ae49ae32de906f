// Tier: quick
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { describe, it } from "node:test";
import { encodeEvidence, judge } from "../../../src/core/accountability/index.ts";
import { type Digest, defined, limits } from "../../../src/core/base/index.ts";
import type { Network } from "../../../src/core/committee/index.ts";
import { deriveContentKey } from "../../../src/core/mirror/embargo/embargo-terms.ts";
import { Embargoes } from "../../../src/core/mirror/embargo/embargoes.ts";
import {
  decodeSeal,
  encodeHeld,
  type MirrorEvent,
  messageKinds,
  neverMs,
  readShareMessage,
  releasedMark,
  rescheduleTerms,
  signUpdate,
  stateKeys,
} from "../../../src/core/mirror/index.ts";
import { newKey } from "../../../src/io/files/index.ts";
import {
  deletion,
  embargoed,
  hourMs,
  link,
  Mirror,
  message,
  publisher,
  sealedTree,
  startMs,
  verifier,
} from "../../support/mirror/embargo-mirror.ts";
import { tier } from "../../support/scope.ts";

const codes = (events: readonly MirrorEvent[]): readonly string[] =>
  events.flatMap((event) => (event.type === "ignored" ? [event.code] : []));

describe("an embargo", () => {
  it("opens at its time with the shares of two writers, and releases its updates in order", () => {
    const mirror = new Mirror();
    const { release, removal, sealing, update } = embargoed(mirror);
    assert.equal(mirror.publish(1, update), "published");
    assert.equal(mirror.only[1].phase, "sealed");
    // The time of the order counts. A writer that shows its share earlier achieves nothing.
    const early = [mirror.word(1), mirror.word(2)];
    assert.deepEqual(codes(mirror.order(hourMs - 1, ...early)), ["TOO_EARLY", "TOO_EARLY"]);
    mirror.order(hourMs, mirror.word(3));
    assert.equal(mirror.only[1].phase, "due");
    const opened = mirror.order(hourMs + 1, mirror.word(1), mirror.word(4));
    const unsealed = opened.find((event) => event.type === "unsealed");
    assert.deepEqual(unsealed?.key, sealing.contentKey);
    assert.ok(opened.some((event) => event.type === "accepted" && event.update.id === release.id));
    const held = (id: Digest) =>
      [0, 1, 2].map((author) => message(messageKinds.held, encodeHeld([id]), author));
    // The sealed content stays until the release is published.
    assert.deepEqual(mirror.has("alpha"), false);
    mirror.order(hourMs + 2, ...held(release.id));
    assert.equal(mirror.outcomeOf(release.id), "published");
    assert.ok(mirror.has("alpha") && mirror.has(sealedTree));
    mirror.order(hourMs + 3, ...held(removal.id));
    assert.ok(!mirror.has(sealedTree));
    assert.equal(mirror.state.embargoes.size, 0);
    assert.ok(
      [...mirror.data.keys()].every((key) => !key.startsWith("i/")),
      "nothing is left",
    );
  });

  it(
    "opens with the shares of a committee that replaced the one that sealed it",
    tier("ci"),
    () => {
      const mirror = new Mirror();
      const { release, sealing, update } = embargoed(mirror);
      mirror.publish(1, update);
      const [next, other] = [new Mirror(), new Mirror()];
      const secondEpoch = ({ network }: Mirror) =>
        ({
          ...network,
          group: mirror.network.group,
          configuration: { ...network.configuration, epoch: 1 },
        }) as Network;
      const network = secondEpoch(next);
      Object.assign(mirror, { network });
      // After a refounding, another committee may have the number of the one that a holder meant.
      assert.deepEqual(codes(mirror.order(2, mirror.word(1, secondEpoch(other)))), ["OTHER_EPOCH"]);
      assert.deepEqual(
        codes(mirror.order(2, mirror.word(2, network), mirror.word(4, network))),
        [],
      );
      assert.equal(mirror.only[1].epoch, 1);
      const old = mirror.word(1);
      Object.assign(mirror, { blocks: next.blocks });
      const events = mirror.order(hourMs, old, mirror.word(1), mirror.word(3));
      assert.deepEqual(codes(events), ["BAD_SIGNATURE"]);
      assert.ok(
        events.some((event) => event.type === "accepted" && event.update.id === release.id),
      );
      const { key = new Uint8Array(32) } = decodeSeal(
        defined(mirror.data.get(stateKeys.seal(mirror.only[0])), "seal"),
      );
      assert.deepEqual(deriveContentKey(key), sealing.contentKey);
    },
  );

  it("convicts a writer who signs a false proof, and opens without it", () => {
    const mirror = new Mirror();
    mirror.publish(1, embargoed(mirror).update);
    const [first, second] = mirror.blocks;
    // It takes another number for its secret one, so that the share comes out wrong.
    const liar = { ...defined(first, "key"), seed: defined(second, "key").seed };
    const false1 = mirror.word(1, undefined, liar);
    mirror.order(hourMs, message(messageKinds.timeUp, new Uint8Array(0)));
    const honest = mirror.word(2);
    const events = mirror.order(hourMs, false1, honest, false1);
    assert.deepEqual(codes(events), ["KNOWN_LIAR"]);
    assert.ok(mirror.order(hourMs + 1, mirror.word(3)).some(({ type }) => type === "unsealed"));
    const seen = events.flatMap((event) => (event.type === "false-share" ? [event.message] : []));
    assert.equal(seen.length, 1);
    const evidence = { kind: "false-share", message: defined(seen[0], "word") } as const;
    const wire = encodeEvidence(mirror.network, evidence);
    const judged = mirror.order(hourMs + 2, message(messageKinds.evidence, wire, 1));
    assert.ok(judged.some(({ type }) => type === "convicted"));
    assert.deepEqual([...mirror.state.convicted], [0]);
    const verdict = judge(wire, {
      network: mirror.network,
      verifier,
      ordered: { protocol: 1, tsMs: startMs },
    });
    assert.ok(verdict.ok && verdict.value.kind === "false-share");
    // An honest message proves nothing.
    const word = readShareMessage(honest.bytes);
    assert.ok(word.ok);
    const slander = encodeEvidence(mirror.network, { kind: "false-share", message: word.value });
    assert.ok(
      !judge(slander, {
        network: mirror.network,
        verifier,
        ordered: { protocol: 1, tsMs: startMs },
      }).ok,
    );
  });

  it(
    "is void, and names its publisher, if that encrypted something other than its own updates",
    tier("ci"),
    () => {
      const other = newKey();
      const foreign = (mirror: Mirror) => {
        const mine = mirror.update("alpha", link("a"), releasedMark);
        return signUpdate({ ...mine.record, publisher: other.publicKey }, other.signer).wire;
      };
      const elsewhere = (mirror: Mirror) => mirror.update("beta", link("b"), releasedMark).wire;
      const unmarked = (mirror: Mirror) => mirror.update("alpha", link("a")).wire;
      for (const garbage of [() => randomBytes(40), foreign, elsewhere, unmarked]) {
        const mirror = new Mirror();
        const { update } = embargoed(mirror, [garbage(mirror)]);
        assert.equal(mirror.publish(1, update), "published");
        const events = mirror.order(hourMs, mirror.word(1), mirror.word(2));
        assert.ok(!events.some(({ type }) => type === "accepted"));
        const [, { phase, publisher: by }] = mirror.only;
        assert.deepEqual([phase, by], ["void", publisher.publicKey]);
      }
    },
  );

  it("ends earlier or later if its publisher says so, and is withdrawn with its content", () => {
    const mirror = new Mirror();
    const { update, terms } = embargoed(mirror);
    mirror.publish(1, update);
    const again = (embargo: Uint8Array) => mirror.update(sealedTree, link("0"), embargo);
    assert.equal(mirror.publish(2, again(rescheduleTerms(startMs + 2 * hourMs))), "published");
    mirror.order(hourMs, message(messageKinds.timeUp, new Uint8Array(0)));
    assert.equal(mirror.only[1].phase, "sealed");
    assert.equal(mirror.publish(hourMs + 1, again(rescheduleTerms(startMs))), "published");
    assert.equal(mirror.only[1].phase, "due");
    assert.equal(mirror.publish(hourMs + 2, again(terms)), "refused");
    const later = again(rescheduleTerms(startMs + 3 * hourMs));
    mirror.state = { ...mirror.state, protocol: 5 };
    assert.equal(mirror.publish(hourMs + 2, later), "refused");
    const removal = mirror.update(sealedTree, deletion);
    assert.equal(mirror.publish(hourMs + 3, removal), "published");
    assert.equal(mirror.state.embargoes.size, 0);
    assert.equal(mirror.publish(hourMs + 4, again(rescheduleTerms(startMs))), "refused");
  });

  it("stays closed while its publisher has no right to the tree", () => {
    const mirror = new Mirror();
    mirror.publish(1, embargoed(mirror).update);
    const { policy } = mirror.state;
    mirror.state = { ...mirror.state, policy: { ...policy, publishers: [] } };
    assert.deepEqual(codes(mirror.order(hourMs, mirror.word(1))), ["TOO_EARLY"]);
    mirror.state = { ...mirror.state, policy };
    mirror.order(hourMs + 1, message(messageKinds.timeUp, new Uint8Array(0)));
    assert.equal(mirror.only[1].phase, "due");
  });

  /** An embargo that is open; three writers hold what it releases once `held` is ordered. */
  function opened(mirror = new Mirror()) {
    const made = embargoed(mirror);
    mirror.publish(1, made.update);
    mirror.order(hourMs, message(messageKinds.timeUp, new Uint8Array(0)));
    mirror.order(hourMs, mirror.word(1), mirror.word(2));
    const held = [0, 1, 2].map((author) =>
      message(messageKinds.held, encodeHeld([made.release.id]), author),
    );
    return { ...made, mirror, held };
  }

  it("is withdrawn only while its release has no outcome", () => {
    const withdraw = (mirror: Mirror, protocol = 5, change = deletion) => {
      mirror.state = { ...mirror.state, protocol };
      return mirror.publish(
        hourMs + 2,
        mirror.update(sealedTree, change, rescheduleTerms(neverMs)),
      );
    };
    const early = opened();
    assert.equal(withdraw(early.mirror, 4), "malformed");
    assert.equal(withdraw(early.mirror, 5, link("0")), "refused");
    assert.equal(withdraw(early.mirror), "published");
    assert.equal(early.mirror.outcomeOf(early.release.id), "refused");
    assert.equal(withdraw(early.mirror), "refused");
    const late = opened();
    late.mirror.order(hourMs + 1, ...late.held);
    assert.ok(late.mirror.has("alpha") && late.mirror.has(sealedTree));
    assert.equal(withdraw(late.mirror), "refused");
  });

  it("is either released or withdrawn if both become ready in one commit", () => {
    for (const isReleaseFirst of [true, false]) {
      const { mirror, release, held } = opened();
      mirror.state = { ...mirror.state, protocol: 5 };
      const { id, wire } = mirror.update(sealedTree, deletion, rescheduleTerms(neverMs));
      const votes = [0, 1, 2].map((author) => message(messageKinds.held, encodeHeld([id]), author));
      const ordered = isReleaseFirst ? [...held, ...votes] : [...votes, ...held];
      mirror.order(hourMs + 1, message(messageKinds.update, wire), ...ordered);
      assert.deepEqual(
        [mirror.outcomeOf(release.id), mirror.outcomeOf(id)],
        isReleaseFirst ? ["published", "refused"] : ["refused", "published"],
      );
      const voidsAttempts = mirror.data.has(stateKeys.lastEmbargo("alpha"));
      assert.equal(voidsAttempts, !isReleaseFirst, "a withdrawal voids attempts signed before it");
    }
  });

  it("is the only one of its tree from version 5 on, whatever height a second one names", () => {
    const mirror = new Mirror();
    const { update } = embargoed(mirror);
    mirror.publish(1, update);
    const refusal = (protocol: number, tree: string): string | undefined => {
      const ledger = { state: { ...mirror.state, protocol }, get: () => undefined };
      const embargoes = new Embargoes(ledger as never, {} as never);
      return embargoes.listRefusal(
        { ...update.record, tree },
        { tree, baseHeight: 9, changes: [] },
      );
    };
    assert.deepEqual(
      [refusal(5, "alpha~11111111"), refusal(4, "alpha~11111111"), refusal(5, "beta~11111111")],
      ["refused", undefined, undefined],
    );
  });

  it("releases what nobody else can have ordered before", () => {
    const mirror = new Mirror();
    const { release, update } = embargoed(mirror);
    mirror.publish(1, update);
    // One writer may learn the key as soon as another one shows its share.
    const early = message(messageKinds.update, release.wire);
    assert.deepEqual(codes(mirror.order(2, early)), ["NOT_PERMITTED"]);
    const events = mirror.order(hourMs, early, mirror.word(1), mirror.word(2));
    assert.ok(events.some((event) => event.type === "accepted" && event.update.id === release.id));
  });

  it("needs no quota, and uses no other publisher's", () => {
    const mirror = new Mirror();
    const { release, update } = embargoed(mirror);
    mirror.publish(1, update);
    const full = Array.from({ length: limits.pendingPerPublisherMax }, () =>
      message(messageKinds.update, mirror.update("alpha", link("a")).wire),
    );
    mirror.order(hourMs, ...full);
    const events = mirror.order(hourMs + 1, mirror.word(1), mirror.word(2));
    assert.ok(events.some((event) => event.type === "accepted" && event.update.id === release.id));
    assert.equal(mirror.state.pending.size, full.length + 1);
  });

  it("waits for writers that are away for days, and for a right that returns", () => {
    const { mirror, held, release } = opened();
    const laterMs = hourMs + 3 * limits.pendingUpdateMs;
    const { policy } = mirror.state;
    mirror.state = { ...mirror.state, policy: { ...policy, publishers: [] } };
    mirror.order(laterMs, ...held);
    assert.equal(mirror.outcomeOf(release.id), undefined);
    mirror.state = { ...mirror.state, policy };
    mirror.order(laterMs + 1, message(messageKinds.timeUp, new Uint8Array(0)));
    assert.equal(mirror.outcomeOf(release.id), "published");
  });

  it("releases nothing any more once its sealed tree is gone", () => {
    const { mirror, held, release } = opened();
    assert.equal(mirror.publish(hourMs + 1, mirror.update(sealedTree, deletion)), "published");
    assert.equal(mirror.outcomeOf(release.id), "refused");
    mirror.order(hourMs + 2, ...held);
    assert.ok(!mirror.has("alpha") && mirror.state.embargoes.size === 0);
  });

  it("needs the right to the whole tree, and a sealed tree that comes whole and is only deleted", () => {
    const partial = new Mirror(["alpha/x"]);
    assert.equal(partial.publish(1, embargoed(partial).update), "not-permitted");
    const mirror = new Mirror();
    assert.equal(mirror.publish(1, mirror.update(sealedTree, link("0"))), "refused");
    mirror.publish(2, embargoed(mirror).update);
    assert.equal(mirror.publish(3, mirror.update(sealedTree, link("1"))), "refused");
    const retimed = mirror.update(sealedTree, link("1"), rescheduleTerms(startMs + 1));
    assert.equal(mirror.publish(4, retimed), "refused");
    assert.equal(mirror.only[1].untilMs, startMs + hourMs);
  });

  it("is refused with shares of another embargo, another committee, or on an ordinary tree", () => {
    const mirror = new Mirror();
    const { terms } = embargoed(mirror);
    const on = (tree: string, embargo: Uint8Array) =>
      mirror.publish(1, mirror.update(tree, link("0"), embargo));
    // A publisher that copies another embargo's shares cannot have them decrypted at another time, or for another tree.
    assert.equal(on("alpha~89abcdef", terms), "malformed");
    assert.equal(on("alpha", terms), "malformed");
    assert.equal(on(sealedTree, randomBytes(20)), "malformed");
    const stranger = embargoed(new Mirror()).terms;
    assert.equal(on(sealedTree, stranger), "malformed");
    assert.equal(on(sealedTree, terms), "published");
  });
});
