// Tier: quick
import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { Author, type Digest, defined, type PublicKey } from "../../../src/core/base/index.ts";
import { sha256 } from "../../../src/core/crypto/index.ts";
import {
  type Change,
  changesDigest,
  DirectoryStore,
  encodeChanges,
  fingerprint,
  type Leaf,
  leavesOf,
  lookup,
  messageKinds,
  noRule,
  type OrderedMessage,
  readThresholdMessage,
  signedSource,
  stateKeys,
  thresholdKeyHolders,
  updateBody,
  writeRule,
} from "../../../src/core/mirror/index.ts";
import { framesTheHonest } from "../../support/mirror/threshold-lies.ts";
import {
  jointLies,
  lying,
  ThresholdWorld,
  timeUp,
  Writer,
} from "../../support/mirror/threshold-world.ts";
import { tier } from "../../support/scope.ts";

function founded(n = 4, seed = 1): ThresholdWorld {
  const world = new ThresholdWorld(n, seed);
  world.change({ kind: "joint-key", name: "archive" });
  world.talk();
  return world;
}

const keyOf = (world: ThresholdWorld): PublicKey =>
  defined(world.state.thresholdKeys.get("archive")?.publicKey, "a key");

describe("a threshold key", () => {
  it("is made by the writers, named by the policy, and signs", () => {
    const world = founded();
    const key = keyOf(world);
    const entry = world.state.policy.publishers.find((one) => one.key === key);
    assert.deepEqual(entry, { key, name: "archive", trees: ["sign:"] });
    assert.equal(world.state.height, 1);
    assert.ok(world.sign("archive", "Origin: smalti"));
    assert.equal(world.culprits.length, 0);
  });

  it("stays the same while every writer is replaced", tier("ci"), () => {
    const world = founded();
    const key = keyOf(world);
    const members = [...world.writers];
    for (let i = 0; i < 4; i++) {
      members[i] = new Writer(`n${i}`, () => world.network.group);
      members[i]?.restart();
      world.follow(members);
      world.talk();
      assert.equal(keyOf(world), key);
      assert.equal(world.state.thresholdKeys.get("archive")?.epoch, i + 1);
      assert.ok(world.sign("archive", `epoch ${i}`));
    }
  });

  it("signs after all writers lost what they had in memory", tier("ci"), () => {
    const world = founded();
    const message = Buffer.from("a");
    const want = { key: "archive", payload: { kind: "messages", messages: [message] } } as const;
    for (let i = 0; i < 3; i++) {
      world.talk([want], 2);
      for (const writer of world.writers) writer.restart();
    }
    assert.ok(world.sign("archive", "a"));
  });

  for (const [name, twist] of Object.entries({
    ...jointLies,
    "frames the honest": framesTheHonest,
  }))
    for (const [seed, when] of [
      [
        1,
        name === "gives a wrong part" || name.startsWith("asks with") ? tier("quick") : tier("ci"),
      ],
      [2, tier("long")],
      [3, tier("long")],
    ] as const)
      it(`is made, used and handed over while a writer ${name} (seed ${seed})`, when, () => {
        const world = new ThresholdWorld(4, seed);
        const liar = defined(world.writers[seed % 4], "writer");
        liar.lie = lying(twist, world);
        world.change({ kind: "joint-key", name: "archive", allowsAbsent: true });
        world.talk();
        const key = keyOf(world);
        assert.ok(world.sign("archive", "one"), "the first epoch");
        world.follow(world.writers.slice(0, 4));
        world.talk();
        assert.equal(keyOf(world), key);
        assert.ok(world.sign("archive", "two"), "the second epoch");
        for (const culprit of world.culprits) assert.equal(culprit, liar.name);
      });

  it("convicts a writer whose misbehaviour others can verify", tier("ci"), () => {
    const seen = ["deals a wrong share", "complains of the honest", "gives a wrong part"] as const;
    for (const name of seen) {
      const world = new ThresholdWorld(4, 7);
      const liar = defined(world.writers[0], "writer");
      liar.lie = lying(jointLies[name], world);
      world.change({ kind: "joint-key", name: "archive", allowsAbsent: true });
      world.talk();
      // The writer that responds last does not take part.
      for (let i = 0; i < 4; i++) world.sign("archive", `${i}`);
      assert.deepEqual(world.culprits, [liar.name], name);
    }
  });

  it("goes on signing if a signer's share and its next commitments are both invalid", () => {
    const world = new ThresholdWorld(4);
    world.change({ kind: "joint-key", name: "archive" });
    world.talk();
    const liar = defined(world.writers[0], "writer");
    liar.lie = lying(jointLies["gives a wrong part, and commitments that are no points"], world);
    for (let i = 0; i < 4; i++) assert.ok(world.sign("archive", `${i}`));
    assert.deepEqual(world.culprits, [liar.name]);
  });

  it("stops reading a writer's messages in a batch that has ignored many of them", () => {
    const junk = (author: number) => ({
      author: Author(author),
      kind: messageKinds.joint,
      bytes: new Uint8Array(1),
    });
    const flood = Array.from({ length: 258 }, () => junk(1));
    const refused = (protocol: number): number[] =>
      new ThresholdWorld(4, 1, { protocol })
        .order(...flood, junk(2))
        .flatMap((one) => (one.type === "ignored" && one.code === "TOO_OFTEN" ? [one.author] : []));
    assert.deepEqual([refused(4), refused(5)], [[], [1, 1]]);
  });

  it("takes nothing more from a dealer that lied", () => {
    const world = new ThresholdWorld(4);
    const liar = defined(world.writers[2], "writer");
    const twist = lying(jointLies["deals a wrong share"], world);
    let dealt: Uint8Array | undefined;
    liar.lie = (word, what, writer) => {
      if (what.startsWith("deal")) dealt = word;
      return twist(word, what, writer);
    };
    world.change({ kind: "joint-key", name: "archive" });
    const isFound = (): boolean => world.events.some(({ type }) => type === "share-fault");
    for (let i = 0; i < 80 && !isFound(); i++) world.talk([], 1);
    const again = { kind: messageKinds.joint, bytes: defined(dealt, "a dealing") };
    const events = world.order({ author: Author(2), ...again });
    assert.deepEqual(events, [{ type: "ignored", code: "KNOWN_LIAR", author: Author(2) }]);
  });

  it("is of no use to those who hand it over", tier("ci"), () => {
    const world = founded();
    const payload = { kind: "messages", messages: [Buffer.from("a")] } as const;
    const { configuration } = world.network;
    const view = { state: world.state, get: (key: string) => world.data.get(key), configuration };
    world.follow(world.writers);
    const events = world.writers.flatMap(({ holder }, i) =>
      [...holder.poll(view, [{ key: "archive", payload }]).values()].flatMap((bytes) =>
        world.order({ author: Author(i), kind: messageKinds.joint, bytes }),
      ),
    );
    const ignored = world.writers.map((_, i) => ({ code: "NOT_PENDING", author: Author(i) }));
    assert.deepEqual(
      events,
      ignored.map((one) => ({ type: "ignored", ...one })),
    );
  });

  it("of a sole writer stays the same when the committee grows, and then needs a quorum", () => {
    const world = new ThresholdWorld(1);
    world.change({ kind: "joint-key", name: "archive" });
    world.talk();
    const key = keyOf(world);
    assert.ok(world.sign("archive", "alone"));
    const founders = world.writers;
    const joiners = ["b", "c", "d"].map((name) => new Writer(name, () => world.network.group));
    for (const joiner of joiners) joiner.restart();
    world.follow([...founders, ...joiners]);
    world.talk();
    world.writers = joiners;
    assert.ok(world.sign("archive", "without the founder"));
    assert.equal(keyOf(world), key);
    world.writers = founders;
    assert.ok(!world.sign("archive", "the founder alone"));
  });

  it("is refused twice, and to a sole writer before protocol version 4", tier("ci"), () => {
    const world = founded();
    const refused = world.change({ kind: "joint-key", name: "archive" });
    assert.ok(refused.some((event) => event.type === "finished" && event.outcome === "refused"));
    const alone = new ThresholdWorld(1, 1, { protocol: 3 });
    const outcome = alone.change({ kind: "joint-key", name: "archive" });
    assert.ok(outcome.some((event) => event.type === "finished" && event.outcome === "refused"));
    assert.equal(thresholdKeyHolders(alone.network.configuration).threshold, 1);
  });

  it("is forgotten with its rights", tier("ci"), () => {
    const world = founded();
    const publishers = [keyOf(world)];
    world.change({ kind: "grant", publishers, needs: 1, name: "archive", trees: [] });
    assert.equal(world.state.thresholdKeys.size, 0);
    assert.deepEqual(
      [...world.data.keys()].filter((key) => key.startsWith("J/")),
      [stateKeys.sharingsChanged],
    );
  });
});

describe("a writer with a share", () => {
  it("uses a nonce once, also if an old copy of its disk shows another history", () => {
    const world = founded();
    const payload = { kind: "messages", messages: [Buffer.from("a")] } as const;
    const words = (): readonly OrderedMessage[] => {
      const { configuration } = world.network;
      const view = { state: world.state, get: (key: string) => world.data.get(key), configuration };
      return world.writers.map(({ holder }, i) => {
        const [bytes] = [...holder.poll(view, [{ key: "archive", payload }]).values()];
        return { author: Author(i), kind: messageKinds.joint, bytes: defined(bytes, "a word") };
      });
    };
    const kinds = (): readonly string[] =>
      words().map(({ bytes }) => {
        const read = readThresholdMessage(bytes);
        return read.ok ? read.value.body.kind : read.error.code;
      });
    const asked = words();
    const [state, data] = [world.state, new Map(world.data)];
    world.order(...asked.slice(0, 3));
    assert.deepEqual(kinds(), ["signs", "signs", "signs", "asks"]);
    world.state = state;
    world.data.clear();
    for (const [key, value] of data) world.data.set(key, value);
    world.order(...asked.slice(1));
    assert.deepEqual(kinds(), ["asks", "asks", "asks", "signs"]);
  });
});

describe("a writer with much to sign", () => {
  it("says a little at a time, and all of it", tier("ci"), () => {
    const world = founded();
    const { configuration } = world.network;
    const view = { state: world.state, get: (key: string) => world.data.get(key), configuration };
    const wants = Array.from({ length: 7 }, (_, i) => {
      const payload = { kind: "messages", messages: [Buffer.from(`${i}`)] } as const;
      return { key: "archive", payload };
    });
    const [writer] = world.writers;
    assert.ok(writer);
    const said = [1, 2, 3, 4].map((turn) => [
      writer.holder.poll(view, wants, turn).size,
      writer.holder.hasDeferredWork,
    ]);
    assert.deepEqual(said, [
      [2, true],
      [4, true],
      [6, true],
      [7, false],
    ]);
  });
});

describe("an update with files that the writers sign", () => {
  const leafOf = (text: string): Leaf => ({
    kind: "file",
    digest: sha256(Buffer.from(text)),
    size: text.length,
    executable: false,
  });

  /** A world in which such an update waits. */
  function waiting(timeoutS?: number): { readonly world: ThresholdWorld; readonly id: Digest } {
    const world = founded();
    const path = ["dists", "*", "Release"];
    const rule = writeRule({ form: "openpgp", tree: "debian", path, timeoutS });
    const publishers = [keyOf(world)];
    world.change({ kind: "grant", publishers, needs: 1, name: "archive", trees: [rule] });
    const release = {
      path: "dists/stable/Release",
      leaf: leafOf("a"),
      expect: "anything",
    } as const;
    const { height } = world.state;
    const update = world.update("debian", [release]);
    world.publish(update);
    world.order();
    assert.equal(world.state.height, height);
    return { world, id: update.id };
  }

  const filesOf = ({ state, data }: ThresholdWorld): readonly string[] => {
    const directories = new DirectoryStore(
      (root) => data.get(stateKeys.node(root)),
      () => undefined,
    );
    const found = lookup(directories, state.trees, ["debian"]);
    if (found?.kind !== "directory") return [];
    return [...leavesOf(directories, found.root)].map(({ path }) => path);
  };

  /** Has the writers sign an update, with these changes. */
  function signWith(world: ThresholdWorld, id: Digest, changes: readonly Change[]): void {
    const bytes = encodeChanges({ tree: "debian", baseHeight: 0, changes });
    const digest = changesDigest(bytes);
    world.lists.set(digest, bytes);
    const body = updateBody({
      group: world.network.group,
      publisher: keyOf(world),
      tree: "debian",
      nonce: id.slice(0, 32),
      changes: { digest, bytes: bytes.length },
      source: { kind: signedSource, url: id, observers: 0 },
    });
    world.talk([{ key: "archive", payload: { kind: "update", body } }]);
  }

  it("waits for its signatures, and appears with them", () => {
    const { world, id } = waiting();
    assert.deepEqual(filesOf(world), []);
    const changes = ["Release", "InRelease"].map(
      (name) => ({ path: `dists/stable/${name}`, leaf: leafOf(name), expect: "anything" }) as const,
    );
    signWith(world, id, changes);
    assert.deepEqual(filesOf(world), changes.map(({ path }) => path).sort());
    assert.equal(world.state.pending.size, 0);
  });

  it(
    "is signed anew if the writers expected another signature, but not if the publisher did",
    tier("ci"),
    () => {
      const { world, id } = waiting();
      const [path, release] = ["dists/stable/InRelease", "dists/stable/Release"];
      const both = [path, release].map(
        (path) => ({ path, leaf: leafOf(path), expect: "anything" }) as const,
      );
      signWith(world, id, both);
      const removal = { path: release, leaf: undefined, expect: "anything" } as const;
      const outdated = { path, leaf: undefined, expect: fingerprint(leafOf("of yesterday")) };
      const deleting = (...changes: readonly Change[]): Digest => {
        const update = world.update("debian", changes);
        world.publish(update);
        signWith(world, update.id, [outdated, removal]);
        return update.id;
      };
      assert.ok(!world.state.pending.has(deleting(outdated, removal)));
      const again = deleting(removal);
      assert.deepEqual(
        [[...world.state.pending.keys()], filesOf(world)],
        [[again], [path, release]],
      );
      signWith(world, again, [{ ...outdated, expect: fingerprint(leafOf(path)) }, removal]);
      assert.deepEqual([world.state.pending.size, filesOf(world)], [0, []]);
    },
  );

  it("appears without them when its time is over", tier("ci"), () => {
    const { world } = waiting(60);
    world.nowMs += 59_000;
    world.order(timeUp);
    assert.deepEqual(filesOf(world), []);
    world.nowMs += 1000;
    world.order(timeUp);
    assert.deepEqual(filesOf(world), ["dists/stable/Release"]);
  });

  it("appears once nothing of it is to be signed any more", tier("ci"), () => {
    const other = writeRule({ form: "openpgp", tree: "debian", path: ["readme"] });
    for (const rule of [noRule, other]) {
      const { world } = waiting();
      const publishers = [keyOf(world)];
      world.change({ kind: "grant", publishers, needs: 1, name: "archive", trees: [rule] });
      assert.deepEqual(filesOf(world), ["dists/stable/Release"]);
    }
  });
});
