import { createSignatures } from "../../../sim/kernel/crypto.ts";
import type { Digest, PublicKey } from "../../../src/core/base/index.ts";
import {
  type CommitteeChange,
  type EpochConfiguration,
  emptyMembership,
  type Member,
  type Membership,
  signJoinRequest,
} from "../../../src/core/committee/index.ts";
import { sha256Text } from "../../../src/core/crypto/index.ts";
import { dag, dagGenesisSettings } from "../../../src/core/dag/index.ts";
import { signChange } from "../../../src/core/mirror/index.ts";

export const signatures = createSignatures(false);
export const { verifier } = signatures;
export const key = (name: string): PublicKey => signatures.signer(name).publicKey;
export const group = "ab".repeat(32) as Digest;
export const tsMs = 1_700_000_000_000;
export const algorithms = [dag];

export function member(name: string, labels: Member["labels"] = {}): Member {
  return {
    name,
    labels,
    address: `${name}:1`,
    http: `http://${name}`,
    nodeKey: key(`${name} node`),
    blockKey: key(`${name} block`),
    cosignKey: key(`${name} cosign`),
  };
}

export const admins = ["a0", "a1", "a2"].map(key);
export const configuration: EpochConfiguration = {
  epoch: 4,
  ...dagGenesisSettings(4),
  members: ["w0", "w1", "w2", "w3"].map((name) => member(name)),
  administrators: admins,
  threshold: 2,
  lengthMs: 0,
};
export const present = {
  configuration,
  algorithms,
  convicted: new Set<PublicKey>(),
  tsMs,
  protocol: 1,
};

/** A host's request to join, signed with its three keys. */
export function join(name: string): ReturnType<typeof signJoinRequest> {
  const one = member(name);
  const signer = (role: string) => signatures.signer(`${name} ${role}`);
  return signJoinRequest(group, one, {
    node: signer("node"),
    block: signer("block"),
    cosign: signer("cosign"),
  });
}

let count = 0;
/** A change signed by these administrators. */
export function signed(
  change: CommitteeChange,
  by: readonly string[],
  untilMs = tsMs + 1000,
): ReturnType<typeof signChange> {
  const nonce = (++count).toString(16).padStart(32, "0");
  return signChange(
    { group, nonce, untilMs, change },
    by.map((name) => signatures.signer(name)),
  );
}

export const view = { ...present, group, verifier, startMs: tsMs };
export const idOf = (n: number): Digest => sha256Text(`${n}`);
export const planned = (...changes: readonly CommitteeChange[]): Membership => ({
  ...emptyMembership,
  planned: changes.map((change, i) => ({ id: idOf(i), change })),
});
export const names = ({ members }: EpochConfiguration): string[] => members.map(({ name }) => name);
