import assert from "node:assert/strict";
import { createSignatures } from "../../../sim/kernel/crypto.ts";
import type { PublicKey } from "../../../src/core/base/index.ts";
import {
  type JoinRequest,
  type Member,
  type Network,
  networkOf,
  signJoinRequest,
} from "../../../src/core/committee/index.ts";
import { inclusionProof, type Signer, sha256 } from "../../../src/core/crypto/index.ts";
import { dag, dagGenesisSettings } from "../../../src/core/dag/index.ts";
import { encodeLeaf } from "../../../src/core/mirror/index.ts";
import type { Refounding } from "../../../src/core/proof/index.ts";
import { Log } from "./made-log.ts";

export const { signer, verifier } = createSignatures(true);
export const [anna, ben, cleo, stranger] = ["anna", "ben", "cleo", "stranger"].map(signer) as [
  Signer,
  Signer,
  Signer,
  Signer,
];

export function member(i: number, urlPrefix = "http://"): Member {
  const key = (role: string): PublicKey => signer(`${i} ${role}`).publicKey;
  return {
    name: `w${i}`,
    address: `w${i}:1`,
    http: `${urlPrefix}w${i}`,
    labels: {},
    nodeKey: key("node"),
    blockKey: key("block"),
    cosignKey: key("cosign"),
  };
}

export function requestOf(network: Network, i: number): JoinRequest {
  const keys = { node: signer(`${i} node`), block: signer(`${i} block`) };
  return signJoinRequest(network.group, member(i), { ...keys, cosign: signer(`${i} cosign`) });
}

/** A network that lost three of four writers. The last one has one certified checkpoint. */
export function lost(urlPrefix?: string): {
  readonly network: Network;
  readonly log: Log;
  readonly document: Refounding;
} {
  const made = networkOf(
    {
      name: "lost",
      timeMs: 1,
      ...dagGenesisSettings(4),
      publishers: [],
      writers: [0, 1, 2, 3].map((i) => member(i, urlPrefix)),
      administrators: [anna, ben, cleo].map(({ publicKey }) => publicKey),
      threshold: 2,
    },
    [dag],
  );
  assert.ok(made.ok);
  const network = made.value;
  const log = new Log({ network, cosigner: (i) => signer(`${i} cosign`) });
  const leaf = encodeLeaf({
    kind: "commit",
    index: 7,
    digest: sha256(Buffer.from("seven")),
    tsMs: 5,
  });
  const leafIndex = log.add(leaf);
  log.add(Buffer.from("the state"));
  const members = [0, 4, 5, 6].map((i) => member(i, i === 0 ? urlPrefix : undefined));
  const document = {
    group: network.group,
    epoch: 0,
    note: log.note(),
    leafIndex,
    leaf,
    timeMs: 200_000,
    hashes: inclusionProof(leafIndex, log.frontier.size, log.read),
    configuration: { ...network.configuration, epoch: 1, members },
    joining: [4, 5, 6].map((i) => requestOf(network, i)),
  };
  return { network, log, document };
}
