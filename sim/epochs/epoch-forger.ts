import { lineageOf } from "../../src/core/committee/index.ts";
import { cosign, writeNote } from "../../src/core/crypto/index.ts";
import { verifyCertified } from "../../src/core/proof/index.ts";
import type { EpochWorld } from "./epoch-world.ts";

/**
 * An attacker gets the disks of all hosts, former writers included, and signs a checkpoint of each past epoch with all
 * retired keys that are left on them. A client that knows no later epoch must not accept it.
 */
export function forgeWithOldKeys(world: EpochWorld): void {
  const { network } = world.newest;
  // A writer that did not announce new keys in time keeps its old ones, so they are not retired.
  const inUse = new Set(network.cosigners.map(({ key }) => key));
  const pairs = world.hosts.flatMap(({ keys, isDestroyed }) => (isDestroyed ? [] : [...keys]));
  for (const past of lineageOf(network).slice(0, -1)) {
    const size = 1_000_000 + past.epoch;
    const checkpoint = { origin: past.origin, epoch: past.epoch, size, root: new Uint8Array(32) };
    const lines = pairs.flatMap((pair) => {
      const signer = world.signer(`${pair} cosign`);
      const cosigner = past.cosigners.find(({ key }) => key === signer.publicKey);
      if (cosigner === undefined || inUse.has(cosigner.key)) return [];
      const timeS = Math.floor(world.nowMs / 1000);
      return [cosign(checkpoint, { name: cosigner.name, timeS, signer })];
    });
    const note = writeNote(checkpoint, lines, past.cosigners);
    if (verifyCertified({ network: past, verifier: world.verifier }, note).ok)
      world.fail("E-old-keys", `retired keys certify a forged checkpoint of epoch ${past.epoch}`);
  }
}
