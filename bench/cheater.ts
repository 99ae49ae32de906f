import { join } from "node:path";
import { homeOf, loadGenesis } from "../src/app/host/config/index.ts";
import { Ed25519Verifier, sha256 } from "../src/core/crypto/index.ts";
import {
  decodePbftMessage,
  encodePbftMessage,
  isPbftMessage,
  voteBytes,
  votingConfigOf,
} from "../src/core/pipelined-pbft/index.ts";
import { loadKeyFile } from "../src/io/files/index.ts";
import { Links } from "../src/io/transport/links.ts";
import { type BroadcastInterceptor, equivocating, withholding } from "../testing/faults/index.ts";
import { cheatUnderPbft } from "./pbft-cheats.ts";

/**
 * Runs a writer that cheats: the unmodified program, except for what it sends on its links. The first argument is the
 * kind of cheat, the others are the program to run and its arguments. `pbft-cheats.ts` has the cheats under `pbft`.
 * Under the other algorithms, `slow` delays broadcasts until just before the
 * others stop waiting for them. `withhold` sends its blocks to one peer only. `equivocate` sends half of the peers
 * another block for each slot or, where writers vote, all but one of them another vote.
 */
const [, , kind = "", , main = "", ...args] = process.argv;
const slowMs = 200;
const honest = Links.prototype.broadcast;
const home = homeOf(args[args.indexOf("--home") + 1] ?? "");
const network = await loadGenesis(home.genesisFile);
const { signer } = await loadKeyFile(join(home.keysDirectory, "block.json"), "block");
const { algorithm } = network.configuration.consensus;

function cheat(): Links["broadcast"] {
  if (kind === "slow")
    return function (this: Links, to, frame) {
      setTimeout(() => honest.call(this, to, frame), slowMs);
    };
  const bend = bendOf();
  return function (this: Links, to, frame) {
    for (const part of bend(to, frame)) honest.call(this, part.to, part.frame);
  };
}

function bendOf(): BroadcastInterceptor {
  if (kind === "withhold") return withholding;
  if (kind !== "equivocate")
    throw new Error(`unknown cheat "${kind}"; use slow, withhold or equivocate`);
  if (algorithm === "collector") return doubleVoting();
  return equivocating({ network, signer, verifier: new Ed25519Verifier() });
}

/** Shows one peer its true vote and the others a vote for another batch. A peer that gets a vote alone gets both. */
function doubleVoting(): BroadcastInterceptor {
  const config = votingConfigOf(network);
  const twinOf = (frame: Uint8Array): Uint8Array | undefined => {
    const message = isPbftMessage(frame) ? decodePbftMessage(frame) : undefined;
    if (message?.ok !== true || message.value.type !== "vote") return undefined;
    const said = { ...message.value.vote, digest: sha256(frame) };
    const vote = { ...said, signature: signer.sign(voteBytes(config, said)) };
    return encodePbftMessage({ ...message.value, vote });
  };
  const { send } = Links.prototype;
  Links.prototype.send = function (this: Links, to, frame) {
    const twin = twinOf(frame);
    if (twin !== undefined) send.call(this, to, twin);
    send.call(this, to, frame);
  };
  return (to, frame) => {
    const twin = twinOf(frame);
    if (twin === undefined) return [{ to, frame }];
    return [
      { to: to.slice(0, 1), frame },
      { to: to.slice(1), frame: twin },
    ];
  };
}

if (algorithm === "pbft") cheatUnderPbft(kind, network, signer);
else Links.prototype.broadcast = cheat();
process.argv = [process.execPath, main, ...args];
// The bundled program has its own copy of the links, which would stay honest.
await import("../src/cli/main.ts");
