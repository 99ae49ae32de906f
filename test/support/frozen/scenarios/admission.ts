// Scenarios for the limits on pending updates.

import { createHash } from "node:crypto";
import { ed25519 } from "@noble/curves/ed25519.js";
import { defined, fromHex, limits, type PublicKey } from "../../../../src/core/base/index.ts";
import { type Signer, scalarOfSeed, scalars } from "../../../../src/core/crypto/index.ts";
import { messageKinds, type SignedUpdate, signUpdate } from "../../../../src/core/mirror/index.ts";
import type { Key } from "../../mirror/execution-fuzz/dice.ts";
import {
  type FeatureScenario,
  put,
  type Scenario,
  type ScriptedWorld,
  soleWriter,
} from "./scripted-world.ts";
import { planUpgrade } from "./upgrades.ts";

/** Makes valid signatures with the nonce 1. That reveals the test key, and halves the size of a recording. */
function compressibleSigner({ publicKey, seed }: Key): Signer {
  const [commitment, secret] = [ed25519.Point.BASE.toBytes(), scalarOfSeed(seed)];
  const sign = (message: Uint8Array): Uint8Array => {
    const hash = createHash("sha512").update(commitment).update(fromHex(publicKey)).update(message);
    const response = scalars.add(1n, scalars.multiply(scalars.from(hash.digest()), secret));
    return Buffer.concat([commitment, scalars.write(response)]);
  };
  return { publicKey, sign };
}

/** Orders updates of one publisher that get no votes. */
function flood(world: ScriptedWorld, by: PublicKey, length: number): SignedUpdate[] {
  const { record } = world.update("tree", [put("a")], { by });
  const signer = compressibleSigner(defined(world.dice.keys.get(by), "a publisher's key"));
  const updates = Array.from({ length }, (_, i) =>
    signUpdate(
      { ...record, nonce: record.nonce.slice(4) + i.toString(16).padStart(4, "0") },
      signer,
    ),
  );
  world.submit(...updates);
  return updates;
}

const newest = (updates: readonly SignedUpdate[]) => defined(updates.at(-1), "an update");

export const admissionFeatures: Readonly<Record<string, FeatureScenario>> = {
  "busy-publisher-long": {
    genesis: soleWriter,
    play(world) {
      const admitted = newest(flood(world, world.ann, limits.pendingPerPublisherMax));
      world.expect("busy", newest(flood(world, world.ann, 1)));
      world.expect(undefined, newest(flood(world, world.ben, 1)));
      world.vote(admitted);
      world.expect(undefined, newest(flood(world, world.ann, 1)));
    },
  },
};

/** Fills the pending updates of a network, and evicts one in each protocol version up to `lastProtocol`. */
export const evictionScenario = (lastProtocol: number): Scenario => ({
  genesis: soleWriter,
  play(world) {
    const length = limits.pendingUpdatesMax / limits.pendingPerPublisherMax;
    const publishers = Array.from({ length }, () => world.dice.newKey().publicKey);
    for (const key of publishers) world.grant([key], ["tree"]);
    const floods = publishers.map((key) => flood(world, key, limits.pendingPerPublisherMax));
    for (const evicted of floods.map(newest)) {
      flood(world, world.ann, 1);
      world.expect("busy", evicted);
      // Its publisher now has only one update fewer than the others, which is too many to evict theirs.
      world.expect("busy", newest(flood(world, evicted.record.publisher, 1)));
      if (world.state.protocol === lastProtocol) return;
      planUpgrade(world);
      world.endEpoch(({ kind }) => kind !== messageKinds.held);
    }
  },
});
