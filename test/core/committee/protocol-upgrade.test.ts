// Tier: quick
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { formatGenesis, parseGenesis } from "../../../src/app/shared/genesis/index.ts";
import {
  type Digest,
  flagDays,
  protocolVersions,
  type Result,
  type RuleContext,
  unsupportedProtocol,
} from "../../../src/core/base/index.ts";
import {
  type CommitteeChange,
  emptyMembership,
  type Genesis,
  type Network,
  networkOf,
  nextEpoch,
  type ProtocolSupport,
  signSupport,
  successorOf,
  supportsEmbargoes,
  supportsThresholdKeys,
} from "../../../src/core/committee/index.ts";
import { dagGenesisSettings } from "../../../src/core/dag/index.ts";
import {
  decide,
  decodeState,
  encodeSnapshotList,
  encodeState,
  type MirrorState,
  readChange,
  readSnapshotList,
  withSignatures,
} from "../../../src/core/mirror/index.ts";
import { initialState } from "../../../src/core/replica/index.ts";
import { refoundedState, successorState } from "../../../src/core/replica/succession.ts";
import { stateAfterSplit } from "../../../src/core/split/index.ts";
import {
  admins,
  algorithms,
  configuration,
  group,
  key,
  planned,
  present,
  signatures,
  signed,
  tsMs,
  view,
} from "../../support/mirror/committee-cast.ts";

function must<T>(result: Result<T>): T {
  assert.ok(result.ok, result.ok ? "" : result.error.detail);
  return result.value;
}

const announce = (name: string, version = 2, network: Digest = group): ProtocolSupport =>
  signSupport(network, version, signatures.signer(`${name} node`));
const quorum = (version = 2): readonly ProtocolSupport[] =>
  ["w0", "w1", "w2"].map((name) => announce(name, version));
const upgrade = (version = 2, support = quorum(version)): CommitteeChange => ({
  kind: "upgrade",
  version,
  release: `0.${version + 1}.0`,
  support,
});

/** The kind of a decision, or the code of the fault with which hosts ignore the change. */
function outcomeOf(change: CommitteeChange, signers = ["a0", "a1"], at = view): string {
  const decided = decide(
    emptyMembership,
    must(readChange(signed(change, signers).wire, group)),
    at,
  );
  return decided.ok ? decided.value.kind : decided.error.code;
}

describe("an upgrade", () => {
  test("needs the administrators, and the announcements of a quorum of writers", () => {
    assert.equal(outcomeOf(upgrade()), "planned");
    assert.equal(outcomeOf(upgrade(), ["a0"]), "TOO_FEW_SIGNATURES");
    assert.equal(outcomeOf(upgrade(), ["w0 node", "w1 node", "w2 node"]), "NOT_ADMINISTRATOR");
  });

  test("collects signatures outside the order, and keeps only those that count", () => {
    const first = signed(upgrade(), ["a0", "w0 node"]);
    const forged = {
      ...first,
      signatures: [...first.signatures, [key("a1"), new Uint8Array(64)] as const],
    };
    const keysAfter = (...names: readonly string[]) =>
      withSignatures(
        forged,
        names.map((name) => signatures.signer(name)),
        view,
      );
    assert.deepEqual(
      keysAfter("a0").signatures.map(([one]) => one),
      [key("a0")],
    );
    const complete = must(readChange(keysAfter("a1").wire, group));
    assert.equal(must(decide(emptyMembership, complete, view)).kind, "planned");
  });

  const two = [announce("w0"), announce("w1")];
  for (const [what, support] of Object.entries({
    "too few announcements": two,
    "a repeated announcement": [...two, announce("w1")],
    "a stranger's announcement": [...two, announce("w9")],
    "an announcement of another version": [...two, announce("w2", 3)],
    "an announcement for another network": [...two, announce("w2", 2, "cd".repeat(32) as Digest)],
    "one writer's signature under another's key": [
      ...two,
      { ...announce("w1"), nodeKey: key("w2 node") },
    ],
  }))
    test(`with ${what} leaves no trace`, () => {
      assert.equal(outcomeOf(upgrade(2, support)), "NOT_SUPPORTED");
      assert.equal(outcomeOf(upgrade(2, support), ["a0"]), "NOT_SUPPORTED");
    });

  test("never lowers or repeats the version", () => {
    const outcomes = [1, 2, 3].map((version) =>
      outcomeOf(upgrade(version), undefined, { ...view, protocol: 2 }),
    );
    assert.deepEqual(outcomes, ["refused", "refused", "planned"]);
    assert.equal(must(nextEpoch(planned(upgrade(3), upgrade(2)), present)).upgrade?.version, 3);
  });

  test("does not end the epoch, unless the network has no administrators", () => {
    const byAdministrators = must(decide(emptyMembership, signed(upgrade(), ["a0", "a1"]), view));
    assert.equal(byAdministrators.membership.endingMs, undefined);
    const alone = { ...view, configuration: { ...configuration, administrators: [] } };
    const writers = ["w0 node", "w1 node", "w2 node"];
    assert.equal(
      must(decide(emptyMembership, signed(upgrade(), writers), alone)).membership.endingMs,
      tsMs,
    );
    assert.equal(outcomeOf(upgrade(), writers.slice(1), alone), "TOO_FEW_SIGNATURES");
    assert.equal(outcomeOf({ kind: "end-epoch" }, writers, alone), "NOT_ADMINISTRATOR");
  });
});

const genesis: Genesis = {
  name: "x",
  timeMs: tsMs,
  ...dagGenesisSettings(4),
  writers: configuration.members,
  administrators: admins,
  publishers: [],
};
const first = must(networkOf(genesis, algorithms));
const at = { size: 0, root: new Uint8Array(32), note: "", commit: { index: 0, digest: group } };
const next = { ...first.configuration, epoch: 1 };
const second = must(successorOf(first, { configuration: next, at, tsMs }));
const refounded = { timeMs: tsMs, document: group, signers: [] };
const afterLoss = must(successorOf(first, { configuration: next, at: { ...at, refounded }, tsMs }));
const versionOf = ({ protocol, protocolRelease }: MirrorState): unknown => [
  protocol,
  protocolRelease,
];

describe("the protocol version", () => {
  const before = initialState(first);
  const ended = { ...before, membership: { ...planned(upgrade()), next } };
  const upgraded = { ...before, protocol: 2, protocolRelease: "0.3.0" };
  const split: Network = { ...first, group, parent: { network: first, at } };

  test("changes when the next epoch begins, and then stays", () => {
    assert.deepEqual(versionOf(ended), [1, ""]);
    const begun = successorState(ended, second);
    assert.deepEqual([versionOf(begun), begun.membership.planned], [[2, "0.3.0"], []]);
    const again = { ...upgraded, membership: { ...emptyMembership, next } };
    assert.deepEqual(versionOf(successorState(again, second)), [2, "0.3.0"]);
  });

  test("survives a refounding and a split, which both drop a planned upgrade", () => {
    for (const [begin, network] of [
      [refoundedState, afterLoss],
      [stateAfterSplit, split],
    ] as const) {
      assert.deepEqual(versionOf(begin(upgraded, network).state), [2, "0.3.0"]);
      const { state } = begin({ ...before, membership: planned(upgrade()) }, network);
      assert.deepEqual([versionOf(state), state.membership.planned], [[1, ""], []]);
    }
  });

  test("survives a snapshot, and so does a planned upgrade", () => {
    assert.deepEqual(versionOf(must(decodeState(encodeState(upgraded)))), [2, "0.3.0"]);
    const restored = must(decodeState(encodeState(ended)));
    assert.deepEqual(versionOf(successorState(restored, second)), [2, "0.3.0"]);
    const listAt = (protocol: number): number | string | undefined => {
      const list = readSnapshotList(encodeSnapshotList({ epoch: 1, protocol, pieces: [] }));
      return list.ok ? list.value.protocol : list.error.code;
    };
    assert.deepEqual([1, 2, protocolVersions.newest + 1].map(listAt), [1, 2, "UPGRADE_REQUIRED"]);
  });

  test("is part of a network's identity, and clients read a genesis of any version", () => {
    const networks = [1, 2, 65_535].map((protocol) =>
      parseGenesis(formatGenesis({ ...genesis, protocol }), "genesis"),
    );
    assert.deepEqual(
      networks.map((network) => initialState(network).protocol),
      [1, 2, 65_535],
    );
    assert.equal(new Set(networks.map((network) => network.group)).size, 3);
    assert.equal(networks[0]?.group, first.group);
  });

  test("stays when an operator adds a publisher to the genesis by hand", () => {
    const json = JSON.parse(formatGenesis({ ...genesis, protocol: 2 }));
    const added = { key: key("publisher"), name: "p", trees: ["*"] };
    const lists = [
      [added, ...json.publishers],
      [...json.publishers, added],
    ];
    const networks = lists.map((publishers) =>
      parseGenesis(JSON.stringify({ ...json, publishers }), "genesis"),
    );
    assert.deepEqual(
      networks.map((network) => initialState(network).protocol),
      [2, 2],
    );
    // Released clients hash the list as the file has it.
    assert.deepEqual(
      networks.map((network) => JSON.parse(formatGenesis(network.genesis)).publishers),
      lists,
    );
    assert.notEqual(networks[0]?.group, networks[1]?.group);
  });

  test("that this release lacks names the release that is needed", () => {
    const { newest } = protocolVersions;
    assert.equal(unsupportedProtocol({ protocol: newest }), undefined);
    const fault = unsupportedProtocol({ protocol: newest + 1, protocolRelease: "9.0.0" });
    assert.equal(fault?.code, "UPGRADE_REQUIRED");
    assert.match(fault.detail, /upgrade to at least smalti 9\.0\.0/);
  });
});

describe("a dated rule applies from its date at version 1, and always at version 2", () => {
  const { consensus, faults } = dagGenesisSettings(3);
  const members = configuration.members.slice(1);
  const three = { ...configuration, members, consensus, faults: { ...faults, c: 0 } };
  const impossible = planned({ kind: "remove", nodeKey: key("w0 node") });
  // evidence.test.ts has the rule about receipts, and append.test.ts the rest of the one about numbers.
  const applies: Readonly<
    Record<
      Exclude<keyof typeof flagDays, "receiptsNameRefoundingMs">,
      (rules: RuleContext) => boolean
    >
  > = {
    impossibleChangesWaitMs: (rules) => nextEpoch(impossible, { ...present, ...rules }).ok,
    threeBearCrashMs: (rules) =>
      must(nextEpoch(emptyMembership, { ...present, ...rules, configuration: three })).configuration
        .faults.c === 1,
    forgottenNumbersMs: ({ protocol, tsMs: timeMs }) => {
      const lost = { ...at, refounded: { ...refounded, timeMs } };
      const network = must(successorOf(first, { configuration: next, at: lost, tsMs }));
      return refoundedState({ ...initialState(first), protocol }, network).state.forgottenMs > 0;
    },
    embargoesMs: (rules) => supportsEmbargoes(first, rules),
    jointKeysMs: (rules) => supportsThresholdKeys(first, rules),
  };
  for (const [rule, isApplied] of Object.entries(applies))
    test(rule, () => {
      const dateMs = flagDays[rule as keyof typeof applies];
      const cases = [
        { protocol: 1, tsMs: dateMs - 1 },
        { protocol: 1, tsMs: dateMs },
        { protocol: 2, tsMs },
      ];
      assert.deepEqual(cases.map(isApplied), [false, true, true]);
    });
});
