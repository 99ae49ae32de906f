// Scenarios for the rules about evidence.

import assert from "node:assert/strict";
import {
  type Evidence,
  encodeEvidence,
  type ServedClaim,
} from "../../../../src/core/accountability/index.ts";
import { Author, defined } from "../../../../src/core/base/index.ts";
import { signatureBinding } from "../../../../src/core/committee/index.ts";
import { decodeStateBody } from "../../../../src/core/mirror/index.ts";
import { configOf, signVote } from "../../../../src/core/pbft/index.ts";
import { votingConfigOf } from "../../../../src/core/pipelined-pbft/index.ts";
import { viewChangeBytes } from "../../../../src/core/pipelined-pbft/view-change.ts";
import { voteBytes } from "../../../../src/core/pipelined-pbft/vote.ts";
import { misbehaviours } from "../../mirror/evidence-cases.ts";
import {
  type Cast,
  contents,
  digestOf,
  possessed,
  published,
  served,
  withoutSurplus,
} from "../../mirror/evidence-cast.ts";
import { castOf, split } from "../../mirror/execution-fuzz/accusers.ts";
import { refound } from "../../mirror/execution-fuzz/administrators.ts";
import type { Scenario, ScriptedWorld } from "./scripted-world.ts";

/** Orders evidence that the current writers make. */
export function accuse(world: ScriptedWorld, make: (cast: Cast) => Evidence): void {
  const { network } = world;
  world.send(world.message("evidence", encodeEvidence(network, make(castOf(world, network)))));
}

/** A wrong receipt of the writer `node`. `hasState`: its tag names the state. */
function wrongReceipt(claim: Partial<ServedClaim>, node: string, hasState = false) {
  return (cast: Cast): Evidence => {
    const path = (claim.path ?? "/alpha/a%20file").slice(1).split("/").map(decodeURIComponent);
    const proof = withoutSurplus(published(cast), path);
    const state = decodeStateBody(proof.body);
    const tag = hasState && state.ok && { trees: defined(state.value.trees, "trees") };
    const receipt = served(cast, { content: digestOf("wrong"), ...claim, ...tag }, `${node} node`);
    return { kind: "wrong-answer", receipt, proof };
  };
}

/** A commit vote of writer 1, and its view change without that batch. */
function hiddenBatch({ network, signer }: Cast): Evidence {
  const [author, { sign }] = [Author(1), signer("w1 block")];
  const vote = { phase: "commit", view: 2, index: 7, digest: digestOf("batch") } as const;
  const tip = { view: 0, index: 0, digest: network.consensus.genesisDigest };
  const change = { view: 3, tip, isReturning: false };
  const proof = {
    kind: "hidden-batch",
    vote: { ...vote, author, signature: sign(voteBytes(network, vote)) },
    change: { ...change, author, signature: sign(viewChangeBytes(network, change)) },
  };
  return { kind: "consensus", proof };
}

/** Two prepare votes of writer 1 in one round. */
function conflictingVotes({ network, signer }: Cast): Evidence {
  const config = configOf(votingConfigOf(network));
  const context = { config, self: Author(1), sign: signer("w1 block").sign };
  const vote = (text: string) =>
    signVote({ phase: "prepare", height: 7, round: 0, digest: digestOf(text) } as const, context);
  const proof = { kind: "conflicting-votes", votes: [vote("this"), vote("that")] };
  return { kind: "consensus", proof };
}

export const evidenceScenarios: Readonly<Record<string, Scenario>> = {
  receiptsNameRefoundingMs: {
    play(world) {
      world.wait(0);
      refound(world);
      accuse(world, wrongReceipt({ refounded: 1 }, "w1"));
      accuse(world, wrongReceipt({}, "w2"));
    },
  },
  trustedReceipts: {
    play(world) {
      accuse(world, wrongReceipt({}, "w1"));
      accuse(world, wrongReceipt({}, "w2", true));
      accuse(world, wrongReceipt({ path: "/alpha/a%20/b" }, "w3"));
    },
  },
  forgottenVotes: {
    genesis: { consensus: { algorithm: "pbft", parameters: {} } },
    play: (world) => accuse(world, hiddenBatch),
  },
  sequentialPbft: {
    genesis: { consensus: { algorithm: "pbft", parameters: {} } },
    play: (world) => accuse(world, conflictingVotes),
  },
  boundSignatures: {
    play(world) {
      refound(world);
      accuse(world, (cast) => {
        const bind = defined(signatureBinding(cast.network), "the network was refounded");
        const signer: Cast["signer"] = (name) => {
          const { publicKey, sign } = cast.signer(name);
          return { publicKey, sign: (message) => sign(bind(message)) };
        };
        const evidence = misbehaviours.equivocation({ ...cast, signer });
        assert.ok(evidence.kind === "consensus");
        const proof = { ...evidence.proof, epoch: cast.network.epoch };
        return { ...evidence, proof };
      });
    },
  },
  rivalEpochs: {
    play(world) {
      world.endEpoch();
      accuse(world, misbehaviours["invalid-block"]);
    },
  },
  lastingVerdicts: {
    play(world) {
      const [reader, other] = [world.dice.newKey(), world.dice.newKey()];
      const convict = ({ signer }: typeof reader, content: Uint8Array): void =>
        accuse(world, ({ network }) => {
          const response = { content, has: Buffer.from(""), nonce: "now" };
          const claim = possessed({ network, signer: () => signer }, response);
          return { kind: "false-possession", claim, content };
        });
      convict(reader, contents.file);
      convict(reader, contents.deep);
      world.endEpoch();
      convict(other, contents.file);
      world.send(...split(world));
    },
  },
};
