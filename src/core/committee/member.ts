import { assert, type Digest, fromHex, limits, type PublicKey } from "../base/index.ts";
import {
  encode,
  exactBytes,
  fields,
  list,
  publicKey,
  type Shape,
  text,
  type Value,
} from "../codec/index.ts";
import {
  isSoundKey,
  type Signer,
  signingBytes,
  taggedDigest,
  type Verifier,
} from "../crypto/index.ts";

/** What hosts may have in common, so that they fail together: operator, network (AS), country, operating system. */
export const labelNames = ["operator", "asn", "country", "os"] as const;
/** One of {@link labelNames}. */
export type LabelName = (typeof labelNames)[number];
/** Labels that an operator gave to a host. A missing label says nothing about it. */
export type Labels = Readonly<Partial<Record<LabelName, string>>>;

/** One writer as a genesis or a configuration lists it: a key for each role, and its addresses. */
export interface Member {
  readonly name: string;
  readonly nodeKey: PublicKey;
  readonly blockKey: PublicKey;
  readonly cosignKey: PublicKey;
  /** `host:port` of its links. In a genesis from before epochs only a hint, not part of the network's identity. */
  readonly address: string;
  /** Base URL of its HTTP service. In such a genesis, it too is only a hint. */
  readonly http: string;
  readonly labels?: Labels;
}

export function memberValue(member: Member): Value {
  const { name, nodeKey, blockKey, cosignKey, address, http, labels = {} } = member;
  return [
    name,
    fromHex(nodeKey),
    fromHex(blockKey),
    fromHex(cosignKey),
    address,
    http,
    labelsValue(labels),
  ];
}

/** Longest name of a writer, in characters. */
const nameMax = 63;

export const memberShape: Shape<Member> = (value, what) => {
  const [name, nodeKey, blockKey, cosignKey, address, http, labels] = fields(7)(value, what);
  return {
    name: text(nameMax)(name, `${what}.name`),
    nodeKey: publicKey(nodeKey, `${what}.nodeKey`),
    blockKey: publicKey(blockKey, `${what}.blockKey`),
    cosignKey: publicKey(cosignKey, `${what}.cosignKey`),
    address: text(limits.hostAddressMax)(address, `${what}.address`),
    http: text(limits.hostAddressMax)(http, `${what}.http`),
    labels: labelsShape(labels, `${what}.labels`),
  };
};

/** The form in which labels are signed: one text for each of {@link labelNames}, in order, empty if missing. */
export function labelsValue(labels: Labels): Value {
  return labelNames.map((label) => labels[label] ?? "");
}

/** Reads {@link labelsValue}. */
export const labelsShape: Shape<Labels> = (value, what) => {
  const texts = list(text(limits.labelMax), labelNames.length)(value, what);
  return Object.fromEntries(
    labelNames.flatMap((label, i) => (texts[i] ? [[label, texts[i]] as const] : [])),
  );
};

const memberName = /^[A-Za-z0-9][A-Za-z0-9._-]{0,62}$/;
assert(
  memberName.test("w".repeat(nameMax)) && !memberName.test("w".repeat(nameMax + 1)),
  "the longest name fits a configuration",
);

/**
 * Why these members are not a valid committee. A duplicate key would count a writer twice (pitfall 36) or serve two
 * roles.
 */
export function membersFault(members: readonly Member[]): string | undefined {
  const keys = members.flatMap((member) => [member.nodeKey, member.blockKey, member.cosignKey]);
  if (new Set(keys).size !== keys.length)
    return "every writer must have three keys of its own, one for each role";
  if (!keys.every(isSoundKey)) return "a key is of small order and proves nothing";
  if (new Set(members.map(({ name }) => name)).size !== members.length)
    return "writers must have distinct names";
  const misnamed = members.find(({ name }) => !memberName.test(name));
  return misnamed === undefined
    ? undefined
    : `${JSON.stringify(misnamed.name)} is not a valid name for a writer`;
}

const isEndpoint = (text: string): boolean => {
  const [, port] = /^(?:\[[0-9a-fA-F:]+\]|[^:\s]+):(\d{1,5})$/.exec(text) ?? [];
  return port !== undefined && Number(port) > 0 && Number(port) < 65_536;
};

/** Why a host cannot be reached at these addresses. Others connect to them as soon as the epoch begins. */
export function addressFault({
  address,
  http,
}: Pick<Member, "address" | "http">): string | undefined {
  if (!isEndpoint(address)) return `${JSON.stringify(address)} is not host:port`;
  return /^https?:\/\/[^\s/]+(\/\S*)?$/.test(http)
    ? undefined
    : `${JSON.stringify(http)} is not the URL of an HTTP service`;
}

// ── joining ──

/** A host's request to become a writer of a network: its committee entry, and proof that it has the keys. */
export interface JoinRequest {
  readonly member: Member;
  /** Signatures by the node, block and cosign key, in this order, each over the group and the whole entry. */
  readonly possession: readonly [Uint8Array, Uint8Array, Uint8Array];
}

function joinDigest(group: Digest, member: Member): Digest {
  return taggedDigest("join", encode([fromHex(group), memberValue(member)]));
}

/** Creates a request to join, signed with all three keys. */
export function signJoinRequest(
  group: Digest,
  member: Member,
  keys: Readonly<Record<"node" | "block" | "cosign", Pick<Signer, "sign">>>,
): JoinRequest {
  const bytes = signingBytes("join", joinDigest(group, member));
  const possession = [
    keys.node.sign(bytes),
    keys.block.sign(bytes),
    keys.cosign.sign(bytes),
  ] as const;
  const areComplete = possession.every(({ length }) => length === 64);
  assert(areComplete, "an Ed25519 signature has 64 bytes");
  return { member, possession };
}

/** Whether all three keys of the member signed the request. This keeps a host from claiming another host's key. */
export function isJoinRequestSigned(
  group: Digest,
  { member, possession }: JoinRequest,
  verifier: Verifier,
): boolean {
  const bytes = signingBytes("join", joinDigest(group, member));
  const keys = [member.nodeKey, member.blockKey, member.cosignKey];
  return keys.every((key, i) => verifier.verify(key, bytes, possession[i] ?? new Uint8Array(0)));
}

/** The form of a join request within a change. */
export function joinRequestValue({ member, possession }: JoinRequest): Value {
  return [memberValue(member), [...possession]];
}

/** Reads {@link joinRequestValue}. */
export const joinRequestShape: Shape<JoinRequest> = (value, what) => {
  const [member, possession] = fields(2)(value, what);
  const [node, block, cosign] = fields(3)(possession, `${what}.possession`);
  const signature = exactBytes(64);
  return {
    member: memberShape(member, `${what}.member`),
    possession: [
      signature(node, `${what}.possession.node`),
      signature(block, `${what}.possession.block`),
      signature(cosign, `${what}.possession.cosign`),
    ],
  };
};
