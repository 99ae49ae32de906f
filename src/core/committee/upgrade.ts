import { type Digest, fromHex, limits, type PublicKey, protocolVersions } from "../base/index.ts";
import {
  encode,
  exactBytes,
  fields,
  list,
  natural,
  publicKey,
  require,
  type Shape,
  text,
  type Value,
} from "../codec/index.ts";
import { type Signer, signingBytes, taggedDigest, type Verifier } from "../crypto/index.ts";
import type { EpochConfiguration } from "./configuration.ts";

/** A writer's signed announcement that it can execute a protocol version. */
export interface ProtocolSupport {
  readonly nodeKey: PublicKey;
  readonly signature: Uint8Array;
}

/** A protocol version, and the first release that supports it. A host that is too old names that release. */
export interface ProtocolRelease {
  readonly version: number;
  readonly release: string;
}

/**
 * The change to another protocol version. It carries the writers' announcements itself. If they were ordered separately,
 * a host that was upgraded after one of them would have ignored it, and would compute another state.
 */
export interface Upgrade extends ProtocolRelease {
  readonly kind: "upgrade";
  readonly support: readonly ProtocolSupport[];
}

function supportBytes(group: Digest, version: number): Uint8Array {
  const body = encode([fromHex(group), version]);
  return signingBytes("protocol-support", taggedDigest("protocol-support", body));
}

/** Announces, with a host's node key, that the host can execute a protocol version. */
export function signSupport(group: Digest, version: number, node: Signer): ProtocolSupport {
  return { nodeKey: node.publicKey, signature: node.sign(supportBytes(group, version)) };
}

/** What announcements are verified against. */
interface Committee {
  readonly group: Digest;
  readonly configuration: Pick<EpochConfiguration, "members">;
  readonly verifier: Verifier;
}

/** Returns the node keys of the writers with a valid announcement. Each writer costs one verification at most. */
export function supportersOf(
  { version, support }: Pick<Upgrade, "version" | "support">,
  { group, configuration, verifier }: Committee,
): readonly PublicKey[] {
  const message = supportBytes(group, version);
  const writers = new Set(configuration.members.map(({ nodeKey }) => nodeKey));
  return support.flatMap(({ nodeKey, signature }) =>
    writers.delete(nodeKey) && verifier.verify(nodeKey, message, signature) ? [nodeKey] : [],
  );
}

/** Reads the name of a release. Hosts print it, so it has no control characters. */
export const releaseShape: Shape<string> = (value, what) => {
  const release = text(32)(value, what);
  require(/^[0-9A-Za-z.+-]*$/.test(release), `${what} is the name of a release`);
  return release;
};

/** The fields of an upgrade that follow the number of its kind. Every later release must keep this encoding. */
export function upgradeFields({ version, release, support }: Upgrade): readonly Value[] {
  return [version, release, support.map(({ nodeKey, signature }) => [fromHex(nodeKey), signature])];
}

const supportShape: Shape<ProtocolSupport> = (value, what) => {
  const [nodeKey, signature] = fields(2)(value, what);
  return {
    nodeKey: publicKey(nodeKey, `${what}.nodeKey`),
    signature: exactBytes(64)(signature, `${what}.signature`),
  };
};

/** Reads an upgrade, also one to a version that this release does not know. */
export const upgradeShape: Shape<Upgrade> = (value, what) => {
  const [, version, release, support] = fields(4)(value, what);
  return {
    kind: "upgrade",
    version: natural(protocolVersions.max)(version, `${what}.version`),
    release: releaseShape(release, `${what}.release`),
    support: list(supportShape, limits.committeeWritersMax)(support, `${what}.support`),
  };
};
