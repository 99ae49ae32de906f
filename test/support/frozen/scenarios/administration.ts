// Scenarios for changes that wait for signatures, are withdrawn or are impossible, and for epochs that end by themselves.

import assert from "node:assert/strict";
import { limits } from "../../../../src/core/base/index.ts";
import type { CommitteeChange } from "../../../../src/core/committee/index.ts";
import { signChange } from "../../../../src/core/mirror/index.ts";
import { misbehaviours } from "../../mirror/evidence-cases.ts";
import { joinRequest, pardonOf } from "../../mirror/execution-fuzz/administrators.ts";
import { faultsOf } from "../../mirror/execution-fuzz/world.ts";
import { accuse } from "./evidence.ts";
import { firstWriter, policy } from "./governance.ts";
import { type FeatureScenario, type ScriptedWorld, soleWriter } from "./scripted-world.ts";

const hourly = { kind: "length", lengthMs: 3_600_000 } as const;

/** Returns a function that orders one key's signature of the same change. */
function proposal(world: ScriptedWorld, change: CommitteeChange) {
  const { dice, network, nowMs } = world;
  const record = { group: network.group, nonce: dice.hex(16), untilMs: nowMs + 600_000, change };
  return (key: string | undefined) => {
    const signed = signChange(record, [dice.signerOf(key)]);
    world.send(world.message("change", signed.wire));
    return signed;
  };
}

export const administrationFeatures: Readonly<Record<string, FeatureScenario>> = {
  "proposed-changes": {
    genesis: soleWriter,
    play(world) {
      const { administrators } = world.network.configuration;
      const [first, second] = administrators;
      world.change({ kind: "administrators", administrators, threshold: 2 });
      world.endEpoch();
      policy(world, { publisher: world.ann, trees: ["tree"] });
      const grant = {
        kind: "grant",
        publishers: [world.ann],
        needs: 1,
        name: "p",
        trees: ["tree"],
      } as const;
      const signGrant = proposal(world, grant);
      for (const key of [world.ann, first, first]) world.expect(undefined, signGrant(key));
      world.expect("published", signGrant(second));
      const signWithdrawn = proposal(world, hourly);
      world.change({ kind: "withdraw", id: signWithdrawn(first).id });
      world.expect("refused", signWithdrawn(second));
      // The state stores a waiting change, so each kind has an encoding there.
      const waiting: readonly CommitteeChange[] = [
        { ...grant, perHour: 5, untilMs: 2 ** 42 },
        { ...pardonOf(world), kind: "pardon" },
        { kind: "withdraw", id: world.change(hourly) },
      ];
      for (let i = 0; i <= limits.proposalsPerAdministratorMax; i++)
        proposal(world, waiting[i] ?? { kind: "end-epoch" })(first);
      assert.equal(world.state.membership.proposals.size, limits.proposalsPerAdministratorMax);
      const signExpired = proposal(world, hourly);
      signExpired(second);
      world.wait(600_000);
      world.expect(undefined, signExpired(first));
      const signAcrossEpochs = proposal(world, grant);
      signAcrossEpochs(first);
      world.endEpoch();
      world.expect("published", signAcrossEpochs(second));
    },
  },
  "planned-changes": {
    play(world) {
      const { faults, consensus, administrators } = world.network.configuration;
      const id = world.change({ kind: "add", join: joinRequest(world) });
      world.expect("published", { id: world.change({ kind: "withdraw", id }) });
      const described = { kind: "describe", nodeKey: firstWriter(world), labels: {} } as const;
      const impossible: readonly CommitteeChange[] = [
        { kind: "withdraw", id },
        { kind: "remove", nodeKey: firstWriter(world) },
        { kind: "remove", nodeKey: world.ann },
        { kind: "length", lengthMs: 59_999 },
        { kind: "rule", faults, consensus: { ...consensus, algorithm: "unknown" } },
        { kind: "rule", faults: { ...faults, f: 2 }, consensus },
        { kind: "administrators", administrators: [], threshold: 0 },
        {
          kind: "administrators",
          administrators: [...administrators, ...administrators],
          threshold: 1,
        },
        { ...described, address: "no port", http: "http://w0" },
        { ...described, address: "w0:1", http: "no URL" },
      ];
      for (const change of impossible) world.expect("refused", { id: world.change(change) });
      world.endEpoch();
      assert.equal(world.network.writers.length, faults.n);
    },
  },
  "automatic-epochs-long": {
    genesis: { faults: faultsOf(5) },
    play(world) {
      world.change(hourly);
      world.endEpoch();
      world.wait(hourly.lengthMs);
      world.talkUntil(() => world.network.epoch === 2);
      accuse(world, misbehaviours["false-possession"]);
      world.talkUntil(() => world.network.writers.length === 4);
    },
  },
};
