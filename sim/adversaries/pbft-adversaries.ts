// The adversaries of `voting-adversaries.ts`, for PBFT with one height at a time.
import type { Author } from "../../src/core/base/index.ts";
import {
  configOf,
  decodeMessage,
  encodeMessage,
  type Header,
  headerOf,
  isMessage,
  type PbftMessage,
  readRequest,
  type SignContext,
  segmentsOf,
  signRequest,
  signVote,
} from "../../src/core/pbft/index.ts";
import { votingConfigOf } from "../../src/core/pipelined-pbft/index.ts";
import type { AdversaryName } from "../consensus/plan.ts";
import type { WorldContext } from "../consensus/world-context.ts";
import { type Adversary, perFrame, randomDigest } from "./adversary.ts";

type MessageOf<T extends PbftMessage["type"]> = PbftMessage & { readonly type: T };

interface Context extends SignContext {
  readonly world: WorldContext;
  readonly peer: Author;
}

/** What is sent to a peer instead of a message. Undefined leaves the message unchanged. */
type Replacement = readonly (PbftMessage & { readonly extraMs?: number })[] | undefined;

type Tactic = (name: AdversaryName) => Adversary["corrupt"];

/** What a Byzantine writer signs with. */
export function signContextOf(world: WorldContext, self: Author): SignContext {
  const { block } = world.signersOf(self);
  return {
    config: configOf(votingConfigOf(world.network)),
    self,
    sign: (bytes) => block.sign(bytes),
  };
}

/** Returns the message in a frame, if it belongs to this algorithm. */
export function readMessage(frame: Uint8Array): PbftMessage | undefined {
  const message = isMessage(frame) ? decodeMessage(frame) : undefined;
  return message?.ok ? message.value : undefined;
}

function onMessage<T extends PbftMessage["type"]>(
  types: readonly T[],
  change: (original: MessageOf<T>, context: Context) => Replacement,
): Tactic {
  return (name) =>
    perFrame(name, "", (frame, { world, writer, peer }) => {
      const message = readMessage(frame);
      if (!types.some((type) => type === message?.type)) return undefined;
      const context = { ...signContextOf(world, writer.author), world, peer };
      return change(message as MessageOf<T>, context)?.map((next) => ({
        frame: encodeMessage(next),
        extraMs: next.extraMs ?? 0,
      }));
    }).corrupt;
}

/** Returns a proposal with a changed header, signed as if it were the only one. */
function forgeProposal(
  original: MessageOf<"proposal">,
  change: Partial<Header>,
  context: Context,
): Replacement {
  const header = headerOf({ ...original.header, ...change });
  return [
    { ...original, header, vote: signVote({ ...original.vote, digest: header.digest }, context) },
  ];
}

/** Name → how the adversary with that name corrupts a writer. */
export const pbftTactics: Partial<Record<AdversaryName, Tactic>> = {
  "double-proposer": onMessage(["proposal"], (original, context) =>
    context.peer % 2 === 0
      ? undefined
      : forgeProposal(original, { tsMs: original.header.tsMs + 1 }, context),
  ),
  "partial-proposer": onMessage(["proposal"], (_, { config: { keys, f }, self, peer }) =>
    (peer - self + keys.length) % keys.length <= f + 1 ? undefined : [],
  ),
  skipper: onMessage(["proposal"], ({ vote }) => (vote.height % 3 === 0 ? [] : undefined)),
  "late-proposer": onMessage(["proposal"], (message) => [{ ...message, extraMs: 900 }]),
  "inventive-proposer": onMessage(["proposal"], (original, context) => {
    const [first, ...others] = original.header.parts;
    if (first === undefined || context.world.random.chance(0.5)) return undefined;
    const parts = [{ ...first, digest: randomDigest(context.world) }, ...others];
    return forgeProposal(original, { parts }, context);
  }),
  "double-voter": onMessage(["prepare", "commit"], (original, context) => {
    if (context.world.random.chance(0.5)) return undefined;
    const vote = signVote({ ...original.vote, digest: randomDigest(context.world) }, context);
    return [{ ...original, vote }, original];
  }),
  "last-withholder": onMessage(["commit", "decision"], (_, { peer }) =>
    peer % 2 === 0 ? undefined : [],
  ),
  mixer: onMessage(["commit"], (original, context) => {
    // Its commit vote names the next round, so that no certificate may contain it.
    if (context.world.random.chance(0.5)) return undefined;
    return [{ ...original, vote: { ...original.vote, round: original.vote.round + 1 } }];
  }),
  hider: onMessage(["round-change"], (original, context) => [
    { ...original, prepared: null, vote: signVote({ ...original.vote, prepared: null }, context) },
  ]),
  reopener: onMessage(["proposal"], (original) =>
    original.vote.round === 0
      ? undefined
      : [{ ...original, roundChanges: original.roundChanges.slice(1) }],
  ),
  forcer: onMessage(["prepare"], (original, context) => {
    const { height, round } = original.vote;
    const later = round + 1 + context.world.random.below(5);
    const content = { phase: "round-change", height, round: later, prepared: null } as const;
    return [original, { type: "round-change", vote: signVote(content, context), prepared: null }];
  }),
  nudger: onMessage(["status"], (original, { world }) => {
    const digests = [...original.stored.map(({ digest }) => digest), randomDigest(world)];
    const fetch = { id: Math.floor(world.scheduler.nowMs), digests };
    return [
      original,
      { ...original, fetch, isWaiting: true, decided: Math.max(0, original.decided - 1) },
    ];
  }),
  "double-asker": onMessage(["request"], (original, context) => {
    const request = readRequest(original.wire, context.config);
    if (context.peer % 2 === 0 || !request.ok) return undefined;
    const segments = segmentsOf(request.value);
    const other = signRequest({ ...request.value, segments, nonce: new Uint8Array(16) }, context);
    return [{ type: "request", wire: other.wire }];
  }),
};
