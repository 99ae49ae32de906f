import { assert, type Digest, fromHex, limits, type PublicKey, toHex } from "../base/index.ts";
import {
  bytes,
  digest,
  exactBytes,
  fields,
  list,
  natural,
  optional,
  publicKey,
  require,
  type Shape,
  text,
  type Value,
} from "../codec/index.ts";
import type { FaultBudget } from "../consensus/index.ts";
import {
  consensusShape,
  consensusValue,
  faultsShape,
  type NamedConsensus,
  storedConsensusShape,
} from "./configuration.ts";
import {
  type JoinRequest,
  joinRequestShape,
  joinRequestValue,
  type Labels,
  labelsShape,
  labelsValue,
} from "./member.ts";
import { type Upgrade, upgradeFields, upgradeShape } from "./upgrade.ts";

/** An existing key that its owner imports as a threshold key. */
interface ImportedKey {
  /** When it was created, POSIX seconds. */
  readonly createdS: number;
  /** The encoded dealing: a share for each writer. */
  readonly dealt: Uint8Array;
  /** The 8-byte key id, if the key comes from minisign or signify. */
  readonly number?: Uint8Array | undefined;
}

/** A change that administrators approve. A threshold of them must sign it. */
export type CommitteeChange =
  | { readonly kind: "add"; readonly join: JoinRequest }
  | { readonly kind: "remove"; readonly nodeKey: PublicKey }
  /** Another host replaces a writer. */
  | { readonly kind: "replace"; readonly nodeKey: PublicKey; readonly join: JoinRequest }
  /** New addresses and labels of a writer. */
  | {
      readonly kind: "describe";
      readonly nodeKey: PublicKey;
      readonly address: string;
      readonly http: string;
      readonly labels: Labels;
    }
  | { readonly kind: "rule"; readonly faults: FaultBudget; readonly consensus: NamedConsensus }
  /** Needs the old threshold of the old administrators and the new threshold of the new ones. */
  | {
      readonly kind: "administrators";
      readonly administrators: readonly PublicKey[];
      readonly threshold: number;
    }
  /** Epochs end by themselves after this much order time; 0 if only administrators end them. */
  | { readonly kind: "length"; readonly lengthMs: number }
  /** The changes that one publisher can make in a commit. From protocol version 6 on. */
  | { readonly kind: "budget"; readonly changes: number }
  /** What publishers may write from now on. An empty list of trees revokes all rights. */
  | {
      readonly kind: "grant";
      readonly publishers: readonly PublicKey[];
      /** Number of these publishers that must sign each update. */
      readonly needs: number;
      readonly name: string;
      readonly trees: readonly string[];
      readonly perHour?: number | undefined;
      /** Order time at which the grant expires, milliseconds. */
      readonly untilMs?: number | undefined;
      /** If set, the grant holds only while each publisher's patterns have this digest. */
      readonly replaces?: Digest | undefined;
    }
  /** Readmits a convicted host. `evidence` is the latest proof against it, so that nothing is pardoned in advance. */
  | {
      readonly kind: "pardon";
      readonly culprit: PublicKey;
      readonly evidence: Digest;
      readonly reason: string;
    }
  /**
   * Creates a threshold key: by distributed key generation (DKG), or from an owner who deals shares of an existing key.
   */
  | {
      readonly kind: "joint-key";
      readonly name: string;
      /** Set if an existing key is imported. */
      readonly brought?: ImportedKey | undefined;
      /** Creates the key once a quorum has confirmed its shares, without waiting for all. From protocol version 2 on. */
      readonly allowsAbsent?: true;
    }
  /** The next epoch runs another protocol version. */
  | Upgrade
  /** Ends the epoch, and lets the next one begin at this earlier order time. From protocol version 6 on. */
  | { readonly kind: "reset-time"; readonly timeMs: number }
  /** Drops a proposed or planned change. */
  | { readonly kind: "withdraw"; readonly id: Digest }
  /** Ends the epoch, with all planned changes, as soon as its writers have announced fresh keys or had time to. */
  | { readonly kind: "end-epoch" };

/** Whether a change takes effect immediately, and not with the next epoch. */
export function isImmediate(
  change: CommitteeChange,
): change is Extract<CommitteeChange, { kind: "grant" | "pardon" | "joint-key" }> {
  return change.kind === "grant" || change.kind === "pardon" || change.kind === "joint-key";
}

/** Whether a change ends the epoch. */
export function endsEpoch({ kind }: CommitteeChange): boolean {
  return kind === "end-epoch" || kind === "reset-time";
}

/** A change as administrators sign it. It is valid in one network, and once. */
export interface ChangeRecord {
  readonly group: Digest;
  /** 16 random bytes as hex, which make equal changes distinct. */
  readonly nonce: string;
  /** Deadline for all signatures, POSIX milliseconds of order time. */
  readonly untilMs: number;
  readonly change: CommitteeChange;
}

/** The form in which a change is signed and ordered. */
export function changeRecordValue({ group, nonce, untilMs, change }: ChangeRecord): Value {
  assert(nonce.length === 32, "a nonce is 16 bytes");
  assert(untilMs < 2 ** 48, "decoders accept the deadline");
  return [fromHex(group), fromHex(nonce), untilMs, changeValue(change)];
}

export function changeValue(change: CommitteeChange): Value {
  switch (change.kind) {
    case "add":
      return [0, joinRequestValue(change.join)];
    case "remove":
      return [1, fromHex(change.nodeKey)];
    case "replace":
      return [2, fromHex(change.nodeKey), joinRequestValue(change.join)];
    case "describe":
      return [3, fromHex(change.nodeKey), change.address, change.http, labelsValue(change.labels)];
    case "rule": {
      const { n, f, c, k } = change.faults;
      return [4, [n, f, c, k], consensusValue(change.consensus)];
    }
    case "administrators":
      return [5, change.administrators.map(fromHex), change.threshold];
    case "grant": {
      const { publishers, needs, name, trees, perHour, untilMs, replaces } = change;
      const terms = [perHour ?? null, untilMs ?? null, ...(replaces ? [fromHex(replaces)] : [])];
      return [6, publishers.map(fromHex), needs, name, trees, ...terms];
    }
    case "pardon":
      return [9, fromHex(change.culprit), fromHex(change.evidence), change.reason];
    case "withdraw":
      return [7, fromHex(change.id)];
    case "end-epoch":
      return [8];
    case "length":
      return [10, change.lengthMs];
    case "joint-key": {
      const { name, brought: imported } = change;
      const importedValue = imported && [
        imported.createdS,
        imported.dealt,
        imported.number ?? null,
      ];
      return [11, name, importedValue ?? null, ...(change.allowsAbsent ? [true] : [])];
    }
    case "upgrade":
      return [12, ...upgradeFields(change)];
    case "budget":
      return [13, change.changes];
    case "reset-time":
      return [14, change.timeMs];
  }
}

const address = text(limits.hostAddressMax);

const importedKeyShape: Shape<ImportedKey> = (value, what) => {
  const [createdS, dealt, number] = fields(3)(value, what);
  const keyId = optional(exactBytes(8))(number, `${what}.number`) ?? undefined;
  return {
    ...(keyId === undefined ? {} : { number: keyId }),
    createdS: natural(2 ** 32 - 1)(createdS, `${what}.createdS`),
    dealt: bytes(limits.messageBytesMax / 2)(dealt, `${what}.dealt`),
  };
};

function ruleShape(algorithmShape: Shape<NamedConsensus>): Shape<CommitteeChange> {
  return (value, what) => {
    const [, faults, consensus] = fields(3)(value, what);
    return {
      kind: "rule",
      faults: faultsShape(faults, `${what}.faults`),
      consensus: algorithmShape(consensus, `${what}.consensus`),
    };
  };
}

/** Reads a change that a host has written into its state. */
export const storedChangeShape: Shape<CommitteeChange> = (value, what) => {
  const isRule = Array.isArray(value) && value[0] === 4;
  return (isRule ? ruleShape(storedConsensusShape) : changeShape)(value, what);
};

const changeShapes: readonly Shape<CommitteeChange>[] = [
  (value, what) => ({ kind: "add", join: joinRequestShape(fields(2)(value, what)[1], what) }),
  (value, what) => ({ kind: "remove", nodeKey: publicKey(fields(2)(value, what)[1], what) }),
  (value, what) => {
    const [, nodeKey, join] = fields(3)(value, what);
    return {
      kind: "replace",
      nodeKey: publicKey(nodeKey, what),
      join: joinRequestShape(join, what),
    };
  },
  (value, what) => {
    const [, nodeKey, links, http, labels] = fields(5)(value, what);
    return {
      kind: "describe",
      nodeKey: publicKey(nodeKey, what),
      address: address(links, `${what}.address`),
      http: address(http, `${what}.http`),
      labels: labelsShape(labels, `${what}.labels`),
    };
  },
  ruleShape(consensusShape),
  (value, what) => {
    const [, administrators, threshold] = fields(3)(value, what);
    return {
      kind: "administrators",
      administrators: list(publicKey, limits.administratorsMax)(administrators, what),
      threshold: natural(limits.administratorsMax)(threshold, `${what}.threshold`),
    };
  },
  (value, what) => {
    const [, publishers, needs, name, trees, ...more] = fields(7, 1)(value, what);
    const [perHour, untilMs, replaces] = more;
    return {
      ...(replaces !== undefined && { replaces: digest(replaces, `${what}.replaces`) }),
      kind: "grant",
      publishers: list(publicKey, limits.approversMax)(publishers, `${what}.publishers`),
      needs: natural(limits.approversMax)(needs, `${what}.needs`),
      name: text(limits.treeNameBytesMax)(name, `${what}.name`),
      trees: list(text(limits.grantBytesMax), limits.grantsMax)(trees, `${what}.trees`),
      perHour: optional(natural())(perHour, `${what}.perHour`) ?? undefined,
      untilMs: optional(natural(2 ** 48 - 1))(untilMs, `${what}.untilMs`) ?? undefined,
    };
  },
  (value, what) => ({ kind: "withdraw", id: digest(fields(2)(value, what)[1], what) }),
  (value, what) => {
    fields(1)(value, what);
    return { kind: "end-epoch" };
  },
  (value, what) => {
    const [, culprit, evidence, reason] = fields(4)(value, what);
    return {
      kind: "pardon",
      culprit: publicKey(culprit, `${what}.culprit`),
      evidence: digest(evidence, `${what}.evidence`),
      reason: text(limits.reasonBytesMax)(reason, `${what}.reason`),
    };
  },
  (value, what) => ({
    kind: "length",
    lengthMs: natural(limits.epochLengthMsMax)(fields(2)(value, what)[1], `${what}.lengthMs`),
  }),
  (value, what) => {
    const [, name, imported, allowsAbsent] = fields(3, 1)(value, what);
    require(allowsAbsent === undefined || allowsAbsent === true, `${what}.allowsAbsent is true`);
    const importedKey = optional(importedKeyShape)(imported, `${what}.importedKey`) ?? undefined;
    const keyName = text(limits.treeNameBytesMax)(name, `${what}.name`);
    const key = {
      kind: "joint-key",
      name: keyName,
      ...(allowsAbsent && { allowsAbsent }),
    } as const;
    return importedKey === undefined ? key : { ...key, brought: importedKey };
  },
  upgradeShape,
  (value, what) => ({
    kind: "budget",
    changes: natural(limits.changesMax)(fields(2)(value, what)[1], `${what}.changes`),
  }),
  (value, what) => ({
    kind: "reset-time",
    timeMs: natural(2 ** 48 - 1)(fields(2)(value, what)[1], `${what}.timeMs`),
  }),
];

/** Why a commit cannot have this budget. A smaller one could not take the part of a large update and its merge. */
export function budgetFault(changes: number): string | undefined {
  return changes >= limits.commitChanges && changes <= limits.changesMax
    ? undefined
    : `the budget of a commit is ${limits.commitChanges} to ${limits.changesMax} changes`;
}

export const changeShape: Shape<CommitteeChange> = (value, what) => {
  require(Array.isArray(value) && typeof value[0] === "number", `${what} has a kind`);
  const shape = changeShapes[value[0]];
  require(shape !== undefined, `${what} is of a known kind`);
  return shape(value, what);
};

/** Reads {@link changeRecordValue}. */
export const changeRecordShape: Shape<ChangeRecord> = (value, what) => {
  const [group, nonce, untilMs, change] = fields(4)(value, what);
  return {
    group: digest(group, `${what}.group`),
    nonce: toHex(exactBytes(16)(nonce, `${what}.nonce`)),
    untilMs: natural(2 ** 48 - 1)(untilMs, `${what}.untilMs`),
    change: changeShape(change, `${what}.change`),
  };
};

/** The latest time that a `Date` can represent, POSIX milliseconds. */
const lastDateMs = 8.64e15;
assert(2 ** 48 <= lastDateMs, "a Date can represent the end of every grant");

function grantConditions({
  publishers,
  needs,
  untilMs,
}: Extract<CommitteeChange, { kind: "grant" }>): string {
  const signers = needs > 1 ? `, ${needs} of ${publishers.length} keys together` : "";
  return untilMs === undefined ? signers : `${signers}, until ${new Date(untilMs).toISOString()}`;
}

/** Keys as users see them: enough digits that nobody can generate another key with the same prefix. */
const shortKeys = (keys: readonly PublicKey[]): string =>
  keys.map((key) => key.slice(0, 16)).join(", ");

/** Describes a change in one line. Administrators approve what they read here, so it names every affected key. */
export function changeText(change: CommitteeChange): string {
  return describeChange(change).replaceAll(/\s+/g, " ");
}

function thresholdKeyText(change: Extract<CommitteeChange, { kind: "joint-key" }>): string {
  const absent = change.allowsAbsent ? ", without absent writers" : "";
  return change.brought === undefined
    ? `create the threshold key ${change.name}${absent}`
    : `import the threshold key ${change.name} from its owner${absent}`;
}

function describeChange(change: CommitteeChange): string {
  switch (change.kind) {
    case "add":
      return `add ${change.join.member.name} (${change.join.member.nodeKey.slice(0, 16)})`;
    case "remove":
      return `remove ${change.nodeKey.slice(0, 16)}`;
    case "replace":
      return `replace ${change.nodeKey.slice(0, 16)} by ${change.join.member.name} (${change.join.member.nodeKey.slice(0, 16)})`;
    case "describe":
      return `${change.nodeKey.slice(0, 16)} is at ${change.address}, ${change.http}`;
    case "rule":
      return `order by ${change.consensus.algorithm} ${JSON.stringify(change.consensus.parameters)}, n = ${change.faults.n}, f = ${change.faults.f}, c = ${change.faults.c}, k = ${change.faults.k}`;
    case "administrators":
      return `${change.threshold} of ${change.administrators.length} administrators: ${shortKeys(change.administrators)}`;
    case "grant":
      return change.trees.length === 0
        ? `revoke all rights of ${shortKeys(change.publishers)}`
        : `${change.name} (${shortKeys(change.publishers)}) may write ${change.trees.join(", ")}${grantConditions(change)}`;
    case "joint-key":
      return thresholdKeyText(change);
    case "upgrade":
      return `upgrade to protocol version ${change.version}, which needs smalti ${change.release} or later`;
    case "budget":
      return `a publisher can make ${change.changes} changes in a commit`;
    case "reset-time":
      return `end the epoch, and set the network's time back to the writers' clocks, but not before ${new Date(change.timeMs).toISOString()}`;
    case "pardon":
      return `pardon ${change.culprit.slice(0, 16)}`;
    case "withdraw":
      return `withdraw ${change.id.slice(0, 16)}`;
    case "end-epoch":
      return "end the epoch";
    case "length":
      return change.lengthMs === 0
        ? "epochs end when administrators decide"
        : `epochs end after ${change.lengthMs / 86_400_000} days`;
  }
}
