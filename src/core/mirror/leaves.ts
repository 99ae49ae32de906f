import { assert, type Digest, fromHex, Height, limits, type PublicKey } from "../base/index.ts";
import {
  digest,
  encode,
  fields,
  list,
  natural,
  optional,
  publicKey,
  read,
  require,
  type Shape,
  text,
} from "../codec/index.ts";
import type { SnapshotRef } from "../committee/index.ts";
import { taggedDigest } from "../crypto/index.ts";
import { type EpochLeaf, epochLeafShape } from "./governance/membership.ts";
import { type SkipLeaf, skipLeafFields, skipLeafShape } from "./skips.ts";

/** A leaf of the transparency log. Execution appends them in order (`dag.md` §13). */
export type LogLeaf =
  | {
      readonly kind: "commit";
      readonly index: number;
      readonly digest: Digest;
      readonly tsMs: number;
    }
  | {
      readonly kind: "update";
      readonly id: Digest;
      readonly publisher: PublicKey;
      readonly tree: string;
      readonly changes: Digest;
      readonly outcome: OutcomeCode;
      /** The height that it created; 0 if it was refused. */
      readonly height: Height;
      /** Conflicting paths, if the outcome is `conflict`. */
      readonly conflicts: readonly string[];
      /** Kind and address of the source where a quorum saw the content; "" if only the publisher vouches for it. */
      readonly source: string;
    }
  | {
      readonly kind: "policy";
      readonly id: Digest;
      readonly outcome: OutcomeCode;
      readonly height: Height;
    }
  | {
      readonly kind: "state";
      readonly height: Height;
      readonly state: Digest;
      readonly tsMs: number;
    }
  /** A host was convicted. `id` names the proof. */
  | {
      readonly kind: "evidence";
      readonly id: Digest;
      readonly culprit: PublicKey;
      /** The code of the kind of misbehaviour. */
      readonly misbehaviourCode: number;
    }
  /** An administrator pardoned a convicted host. `id` names the last proof against it. */
  | { readonly kind: "pardon"; readonly id: Digest; readonly culprit: PublicKey }
  /** The log continues as that of a group that split off. */
  | { readonly kind: "split"; readonly group: Digest; readonly members: readonly PublicKey[] }
  /** The outcome of a change by administrators. */
  | {
      readonly kind: "change";
      readonly id: Digest;
      readonly outcome: OutcomeCode;
      /** The height that it created, for a grant; 0 otherwise. */
      readonly height: Height;
    }
  | EpochLeaf
  | SkipLeaf
  /** The committee was lost. The log continues with another one, which administrators named. */
  | {
      readonly kind: "refounded";
      readonly epoch: number;
      readonly configuration: Digest;
      readonly timeMs: number;
      /**
       * Digest of what the administrators signed. The hop (epoch-change proof) has their signatures, which may differ
       * between copies.
       */
      readonly document: Digest;
    }
  /** A quorum has the snapshot with this digest of the state with which an epoch began. */
  | ({ readonly kind: "snapshot"; readonly epoch: number } & SnapshotRef);

/** Outcomes of updates and changes. Leaves and records store the index, so the order never changes. */
export const outcomeCodes = [
  "published",
  "conflict",
  "not-permitted",
  "malformed",
  "expired",
  "busy",
  "stale-policy",
  "over-quota",
  "refused",
] as const;
/** The outcome of an update or a change. */
export type OutcomeCode = (typeof outcomeCodes)[number];

/** UTF-8 takes up to three bytes for each UTF-16 unit of a text. */
const sourceBytesMax = 3 * (limits.sourceKindBytesMax + 1 + limits.sourceUrlBytesMax);
assert(
  limits.conflictBytesMax + 3 * limits.conflictPathsMax + sourceBytesMax + 1024 < 65_536,
  "a refusal with the most conflicts fits C2SP tlog-tiles",
);
assert(
  limits.conflictPathsMax <= 100 && limits.pathBytesMax <= 4096 && limits.treeNameBytesMax <= 64,
  "the decoder accepts every refusal",
);

/** The bytes of a leaf, as they are hashed into the log. */
export function encodeLeaf(leaf: LogLeaf): Uint8Array {
  assert(
    !("outcome" in leaf) || leaf.outcome === "published" || leaf.height === 0,
    "only a published change creates a height",
  );
  assert(!("epoch" in leaf) || leaf.kind === "skip" || leaf.epoch > 0, "no leaf begins epoch 0");
  const bytes = leafBytes(leaf);
  assert(bytes.length < 65_536, "a leaf fits C2SP tlog-tiles");
  return bytes;
}

function leafBytes(leaf: LogLeaf): Uint8Array {
  switch (leaf.kind) {
    case "commit":
      return encode([0, leaf.index, fromHex(leaf.digest), leaf.tsMs]);
    case "update":
      return encode([
        1,
        fromHex(leaf.id),
        fromHex(leaf.publisher),
        leaf.tree,
        fromHex(leaf.changes),
        outcomeCodes.indexOf(leaf.outcome),
        leaf.height,
        leaf.conflicts,
        leaf.source,
      ]);
    case "state":
      return encode([2, leaf.height, fromHex(leaf.state), leaf.tsMs]);
    case "policy":
      return encode([3, fromHex(leaf.id), outcomeCodes.indexOf(leaf.outcome), leaf.height]);
    case "evidence":
      return encode([4, fromHex(leaf.id), fromHex(leaf.culprit), leaf.misbehaviourCode]);
    case "pardon":
      return encode([5, fromHex(leaf.id), fromHex(leaf.culprit)]);
    case "split":
      return encode([6, fromHex(leaf.group), leaf.members.map(fromHex)]);
    case "change":
      return encode([7, fromHex(leaf.id), outcomeCodes.indexOf(leaf.outcome), leaf.height]);
    case "epoch": {
      const { epoch, configuration, commit, tsMs } = leaf;
      const last = [commit.index, fromHex(commit.digest)];
      return encode([8, epoch, fromHex(configuration), last, tsMs]);
    }
    case "refounded": {
      const { epoch, configuration, timeMs, document } = leaf;
      return encode([10, epoch, fromHex(configuration), timeMs, fromHex(document)]);
    }
    case "snapshot":
      return encode([9, leaf.epoch, fromHex(leaf.digest), leaf.bytes]);
    case "skip":
      return encode([11, ...skipLeafFields(leaf)]);
  }
}

const outcomeShape: Shape<OutcomeCode> = (value, what) => {
  const code = outcomeCodes[natural(outcomeCodes.length - 1)(value, what)];
  require(code !== undefined, `${what} is an outcome`);
  return code;
};
const heightShape: Shape<Height> = (value, what) => Height(natural()(value, what));
const tsShape = natural(2 ** 48 - 1);

const leafShapes: readonly Shape<LogLeaf>[] = [
  (value, what) => {
    const [, index, hash, tsMs] = fields(4)(value, what);
    return {
      kind: "commit",
      index: natural()(index, `${what}.index`),
      digest: digest(hash, `${what}.digest`),
      tsMs: tsShape(tsMs, `${what}.tsMs`),
    };
  },
  (value, what) => {
    const [, id, publisher, tree, changes, outcome, height, ...more] = fields(9)(value, what);
    const [conflicts, source] = more;
    return {
      kind: "update",
      id: digest(id, `${what}.id`),
      publisher: publicKey(publisher, `${what}.publisher`),
      tree: text(64)(tree, `${what}.tree`),
      changes: digest(changes, `${what}.changes`),
      outcome: outcomeShape(outcome, `${what}.outcome`),
      height: heightShape(height, `${what}.height`),
      conflicts: list(text(4096), 100)(conflicts, `${what}.conflicts`),
      source: text(limits.sourceKindBytesMax + 1 + limits.sourceUrlBytesMax)(
        source,
        `${what}.source`,
      ),
    };
  },
  (value, what) => {
    const [, height, state, tsMs] = fields(4)(value, what);
    return {
      kind: "state",
      height: heightShape(height, `${what}.height`),
      state: digest(state, `${what}.state`),
      tsMs: tsShape(tsMs, `${what}.tsMs`),
    };
  },
  (value, what) => {
    const [, id, outcome, height] = fields(4)(value, what);
    return {
      kind: "policy",
      id: digest(id, `${what}.id`),
      outcome: outcomeShape(outcome, `${what}.outcome`),
      height: heightShape(height, `${what}.height`),
    };
  },
  (value, what) => {
    const [, id, culprit, misbehaviourCode] = fields(4)(value, what);
    return {
      kind: "evidence",
      id: digest(id, `${what}.id`),
      culprit: publicKey(culprit, `${what}.culprit`),
      misbehaviourCode: natural(255)(misbehaviourCode, `${what}.misbehaviourCode`),
    };
  },
  (value, what) => {
    const [, id, culprit] = fields(3)(value, what);
    return {
      kind: "pardon",
      id: digest(id, `${what}.id`),
      culprit: publicKey(culprit, `${what}.culprit`),
    };
  },
  (value, what) => {
    const [, group, members] = fields(3)(value, what);
    return {
      kind: "split",
      group: digest(group, `${what}.group`),
      members: list(publicKey, limits.committeeWritersMax)(members, `${what}.members`),
    };
  },
  (value, what) => {
    const [, id, outcome, height] = fields(4)(value, what);
    return {
      kind: "change",
      id: digest(id, `${what}.id`),
      outcome: outcomeShape(outcome, `${what}.outcome`),
      height: heightShape(height, `${what}.height`),
    };
  },
  epochLeafShape,
  (value, what) => {
    const [, epoch, hash, bytes] = fields(4)(value, what);
    return {
      kind: "snapshot",
      epoch: natural(limits.epochsMax)(epoch, `${what}.epoch`),
      digest: digest(hash, `${what}.digest`),
      bytes: natural(limits.snapshotListBytesMax)(bytes, `${what}.bytes`),
    };
  },
  (value, what) => {
    const [, epoch, configuration, timeMs, document] = fields(5)(value, what);
    return {
      kind: "refounded",
      epoch: natural(limits.epochsMax)(epoch, `${what}.epoch`),
      configuration: digest(configuration, `${what}.configuration`),
      timeMs: tsShape(timeMs, `${what}.timeMs`),
      document: digest(document, `${what}.document`),
    };
  },
  skipLeafShape,
];

const leafShape: Shape<LogLeaf> = (value, what) => {
  require(Array.isArray(value) && typeof value[0] === "number", `${what} has a kind`);
  const shape = leafShapes[value[0]];
  require(shape !== undefined, `${what} is of a known kind`);
  return shape(value, what);
};

/** Decodes an untrusted leaf. Error codes: MALFORMED_*, NOT_CANONICAL. */
export function decodeLeaf(bytes: Uint8Array): ReturnType<typeof read<LogLeaf>> {
  return read(bytes, leafShape, "leaf");
}

/** What a state leaf commits to: the trees and the policy at one height. */
export interface StateBody {
  readonly height: Height;
  /** Root of the directory of all trees; `undefined` while there is none. */
  readonly trees: Digest | undefined;
  readonly policy: Digest;
  /** Digest of the epoch's configuration; `undefined` in the first epoch, whose configuration is in the genesis. */
  readonly configuration: Digest | undefined;
}

/** The bytes whose digest a state leaf holds. */
export function encodeStateBody(body: StateBody): Uint8Array {
  return encode([
    body.height,
    body.trees === undefined ? null : fromHex(body.trees),
    fromHex(body.policy),
    ...(body.configuration === undefined ? [] : [fromHex(body.configuration)]),
  ]);
}

/** Digest of {@link encodeStateBody}. */
export function stateDigest(body: StateBody): Digest {
  return taggedDigest("state", encodeStateBody(body));
}

const stateBodyShape: Shape<StateBody> = (value, what) => {
  const [height, trees, policy, configuration] = fields(3, 1)(value, what);
  return {
    height: heightShape(height, `${what}.height`),
    trees: optional(digest)(trees, `${what}.trees`) ?? undefined,
    policy: digest(policy, `${what}.policy`),
    configuration:
      configuration === undefined ? undefined : digest(configuration, `${what}.configuration`),
  };
};

/** Reads the bytes whose digest a state leaf holds. Error codes: MALFORMED_*, NOT_CANONICAL. */
export function decodeStateBody(bytes: Uint8Array): ReturnType<typeof read<StateBody>> {
  return read(bytes, stateBodyShape, "state");
}
