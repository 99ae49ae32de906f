import assert from "node:assert/strict";
import { createSignatures } from "../../../sim/kernel/crypto.ts";
import type { PublicKey } from "../../../src/core/base/index.ts";
import {
  configurationDigest,
  type EpochConfiguration,
  type Member,
  type Network,
  networkOf,
} from "../../../src/core/committee/index.ts";
import {
  Ed25519Verifier,
  inclusionProof,
  type Signer,
  sha256,
} from "../../../src/core/crypto/index.ts";
import { dag, dagGenesisSettings } from "../../../src/core/dag/index.ts";
import { encodeLeaf } from "../../../src/core/mirror/index.ts";
import { encodeHop, type Trust, verifyHop } from "../../../src/core/proof/index.ts";
import { Log } from "./made-log.ts";

const signatures = createSignatures(true);
const signer = (name: string): Signer => signatures.signer(name);

function member(i: number, epoch: number): Member {
  const key = (role: string): PublicKey => signer(`${i} ${role}`).publicKey;
  return {
    name: `w${i}`,
    address: `w${i}:1`,
    http: `http://w${i}`,
    labels: {},
    nodeKey: key("node"),
    blockKey: key(`block ${epoch}`),
    cosignKey: key(`cosign ${epoch}`),
  };
}

const committee = (epoch: number): Member[] => [0, 1, 2, 3].map((i) => member(i, epoch));

/** Valid hops through `epochs` epochs of a network with four writers, which renew their keys each time. */
export function hopChain(epochs: number): {
  readonly trust: Trust;
  readonly hops: readonly Uint8Array[];
} {
  const verifier = new Ed25519Verifier();
  const made = networkOf(
    {
      name: "hops",
      timeMs: 1,
      ...dagGenesisSettings(4),
      writers: committee(0),
      publishers: [],
      administrators: [signer("administrator").publicKey],
      threshold: 1,
    },
    [dag],
  );
  assert.ok(made.ok);
  let network: Network = made.value;
  const trust = { network, verifier };
  const log = new Log({
    get network() {
      return network;
    },
    cosigner: (i) => signer(`${i} cosign ${network.epoch}`),
  });
  const hops: Uint8Array[] = [];
  for (let epoch = 1; epoch <= epochs; epoch++) {
    const configuration: EpochConfiguration = {
      ...network.configuration,
      epoch,
      members: committee(epoch),
    };
    const commit = { index: epoch * 10, digest: sha256(Buffer.from(`${epoch}`)) };
    const named = configurationDigest(configuration);
    const leaf = encodeLeaf({ kind: "epoch", epoch, configuration: named, commit, tsMs: epoch });
    const leafIndex = log.add(leaf);
    log.add(Buffer.from("the state"));
    const hashes = inclusionProof(leafIndex, log.frontier.size, log.read);
    const { group } = network;
    const hop = {
      group,
      epoch: epoch - 1,
      note: log.note(),
      leafIndex,
      leaf,
      hashes,
      configuration,
    };
    const wire = encodeHop(hop);
    const next = verifyHop({ network, verifier }, wire);
    assert.ok(next.ok, next.ok ? "" : next.error.detail);
    network = next.value;
    hops.push(wire);
  }
  return { trust, hops };
}
