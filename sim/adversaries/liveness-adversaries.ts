import { type Author, Author as authorOf, limits, Round } from "../../src/core/base/index.ts";
import {
  type Block,
  type CommitVote,
  dagConfigOf,
  genesisRef,
  type Ref,
} from "../../src/core/dag/index.ts";
import { decodeMessage, encodeMessage, type PeerMessage } from "../consensus/messages.ts";
import type { AdversaryName } from "../consensus/plan.ts";
import type { SimWriter } from "../consensus/sim-writer.ts";
import type { WorldContext } from "../consensus/world-context.ts";
import {
  type Adversary,
  blockFrame,
  interceptOutgoing,
  ownBlock,
  perFrame,
  randomDigest,
} from "./adversary.ts";
import { withPayload } from "./forge.ts";
import { boundaryValues } from "./rewrite.ts";
import { compliantScript, type Script, ScriptedWriter } from "./scripted-writer.ts";

/** Adversaries that attack liveness: they withhold what others need, and send what is expensive to process. */

interface ScriptContext {
  readonly writer: SimWriter;
  readonly world: WorldContext;
  readonly scripted: () => ScriptedWriter;
}

function scriptedAdversary(
  name: AdversaryName,
  description: string,
  createScript: (context: ScriptContext) => Partial<Script>,
): Adversary {
  return {
    name,
    description,
    corrupt: (writer, world) => {
      const context: ScriptContext = { writer, world, scripted: () => scripted };
      const script: Script = { ...compliantScript, ...createScript(context) };
      const scripted: ScriptedWriter = new ScriptedWriter(writer, world, {
        ...script,
        onMisbehaviour: () => world.countMisbehaviour(name),
      });
      writer.scripted = scripted;
    },
  };
}

const abstainer = scriptedAdversary(
  "abstainer",
  "makes a block in every round, but never votes for a commit or cosigns",
  () => ({}),
);

/** Every fifth block builds on an invented one, so old that only the writers with the newest horizon admit it. */
function inventedAtHorizon({ writer, world }: ScriptContext): Script["ownParent"] {
  return (round) => {
    const old = round - limits.gcRounds - (round % 4);
    if (round % 5 !== 0 || old < 1) return undefined;
    return { round: Round(old), author: writer.author, digest: randomDigest(world) };
  };
}

/** Others need its blocks for their quorum, and only half of them get them. The halves swap every 20 rounds. */
const divider = scriptedAdversary(
  "divider",
  "shows its blocks to one half of the others only",
  () => ({
    sendsTo: ({ ref }, peer) => (Math.floor(ref.round / 20) + peer) % 2 === 0,
  }),
);

const hoarder = scriptedAdversary(
  "hoarder",
  "sends some of the others junk without parents, and withholds from them blocks that all need",
  (context) => {
    const isVictim = ({ ref }: Block, peer: Author): boolean =>
      (Math.floor(ref.round / 40) + peer) % 3 === 0;
    return {
      ownParent: inventedAtHorizon(context),
      junk: (block, peer) => {
        if (!isVictim(block, peer) || block.ref.round % 10 !== 0) return [];
        const fromRound = Math.max(2, block.ref.round - 20);
        return context.scripted().signOrphans(limits.suspendedBlocksMax / 3, fromRound);
      },
      sendsTo: (block, peer) => !isVictim(block, peer),
    };
  },
);

const sniper = scriptedAdversary(
  "sniper",
  "signs blocks and votes with extreme numbers, to cause long loops and distant lookups",
  ({ world, writer, scripted }) => {
    const votes = (): CommitVote[] => {
      const from = boundaryValues[world.random.below(boundaryValues.length)] ?? 0;
      const first = Math.max(1, Math.min(from, Number.MAX_SAFE_INTEGER - limits.commitVotesMax));
      return Array.from({ length: limits.commitVotesMax }, (_, i) => ({
        index: first + i,
        digest: randomDigest(world),
      }));
    };
    const blocksAtRound = (round: number): Block[] => {
      const config = dagConfigOf(world.network);
      const others = Array.from({ length: config.rule.n }, (_, i) => authorOf(i)).filter(
        (author) => author !== writer.author,
      );
      const parents: Ref[] = others.map((author) => ({
        round: Round(round - 1),
        author,
        digest: randomDigest(world),
      }));
      const block = scripted().signBlock(round, [genesisRef(config, writer.author), ...parents]);
      return block === undefined ? [] : [block];
    };
    return {
      votes,
      junk: ({ ref }) =>
        ref.round % 8 === 0
          ? boundaryValues.filter((round) => round > 1 && round < 2 ** 32).flatMap(blocksAtRound)
          : [],
      participates: (round) => round % 16 < 12,
    };
  },
);

/** Kinds of messages that it may withhold from some writers for a whole seed. */
const kinds = [
  "cosignature",
  "hello",
  "blocks",
  "range",
  "inventory",
  "evidence",
  "block",
] as const;

const reticent: Adversary = {
  name: "reticent",
  description: "never sends some kinds of messages to some of the others",
  corrupt: (writer, world) => {
    const withheld = new Set<string>();
    for (const kind of kinds)
      for (const { author } of world.writers)
        if (world.random.chance(kind === "block" || kind === "hello" ? 0.15 : 0.4))
          withheld.add(`${kind} ${author}`);
    interceptOutgoing(writer, (frame, peer) => {
      const message = decodeMessage(frame);
      if (!message.ok || !withheld.has(`${message.value.type} ${peer}`)) return [{ frame }];
      world.countMisbehaviour("reticent");
      return [];
    });
  },
};

function withValue(message: PeerMessage, value: number, isRare: boolean): PeerMessage | undefined {
  const round = Round(Math.min(value, 2 ** 32 - 1));
  switch (message.type) {
    case "hello":
      return isRare
        ? { ...message, epoch: value }
        : { ...message, lastCommit: value, fromRound: round };
    case "sync":
      return { ...message, after: value };
    case "inventory-wanted":
      return { ...message, fromRound: round };
    case "cosignature":
      return { ...message, size: value, timeS: Math.min(value, 2 ** 48 - 1) };
    case "fetch":
    case "seen":
    case "inventory":
      return { ...message, refs: message.refs.map((ref) => ({ ...ref, round })) };
    default:
      return undefined;
  }
}

const numerologist = perFrame(
  "numerologist",
  "puts boundary values into the fields of its messages",
  (frame, { world }) => {
    const message = decodeMessage(frame);
    if (!message.ok || !world.random.chance(0.3)) return undefined;
    const value = boundaryValues[world.random.below(boundaryValues.length)] ?? 0;
    const changed = withValue(message.value, value, world.random.chance(0.1));
    return changed && [{ frame: encodeMessage(changed) }];
  },
);

/** Returns `count` references to blocks that do not exist. */
function fakeRefs(world: WorldContext, count: number, round: number): Ref[] {
  const { n } = world.network.faults;
  return Array.from({ length: count }, (_, i) => ({
    round: Round(Math.min(round + (i % 8), 2 ** 32 - 1)),
    author: authorOf(i % n),
    digest: randomDigest(world),
  }));
}

const filler: Adversary = {
  name: "filler",
  description:
    "fills messages to their limits, and causes more evidence than hosts keep against one offender",
  corrupt: (writer, world) => {
    let faultsLeft = limits.evidencePerHostMax + 2;
    interceptOutgoing(writer, (frame, peer) => {
      const block = ownBlock(writer, frame);
      if (block === undefined || !world.random.chance(0.1)) return [{ frame }];
      world.countMisbehaviour("filler");
      const { round } = block.ref;
      const extra = [
        { type: "fetch", refs: fakeRefs(world, limits.fetchRefsMax, round) },
        { type: "seen", refs: fakeRefs(world, limits.fetchRefsMax, round) },
        { type: "inventory", refs: fakeRefs(world, limits.inventoryRefsMax, round) },
      ] as const;
      const frames = extra.map((message) => ({ frame: encodeMessage(message) }));
      if (peer % 2 === 1 || faultsLeft-- <= 0) return [{ frame }, ...frames];
      // An undecodable payload, sized so that the evidence against it only just fits the limit for ordering.
      const payload = Buffer.alloc(limits.evidenceBytesMax - 1024 - world.random.below(512), 0xff);
      const invalid = withPayload({ world, writer }, block, payload);
      return [{ frame }, ...frames, { frame: blockFrame(invalid) }];
    });
  },
};

const burstEveryMs = 20;

const flooder: Adversary = {
  name: "flooder",
  description: "sends the smallest possible frames, in bursts of hundreds",
  corrupt: (writer, world) => {
    const small = (["probe", "nudge", "probed"] as const).map((type) => encodeMessage({ type }));
    let sent = 0;
    const nextMs = new Map<Author, number>();
    interceptOutgoing(writer, (frame, peer) => {
      const { nowMs } = world.scheduler;
      if (++sent % 20 !== 0 || nowMs < (nextMs.get(peer) ?? 0)) return [{ frame }];
      // Without this pause, two flooders would respond to each other's bursts forever.
      nextMs.set(peer, nowMs + burstEveryMs);
      world.countMisbehaviour("flooder");
      const burst = Array.from({ length: 300 }, (_, i) => ({ frame: small[i % 3] ?? frame }));
      return [{ frame }, ...burst];
    });
  },
};

const truant = scriptedAdversary(
  "truant",
  "makes a block only in every fifth round, and on time",
  () => ({
    participates: (round) => round % 5 === 0,
  }),
);

const shunner = scriptedAdversary(
  "shunner",
  "is always punctual, but never builds on the first leader of a round",
  ({ writer, world }) => ({
    ignores: (author, round) =>
      author === round % world.network.writers.length && author !== writer.author,
  }),
);

const boaster: Adversary = {
  name: "boaster",
  description: "claims to be far ahead, and reconnects to claim it again",
  corrupt: (writer, world) => {
    interceptOutgoing(writer, (frame) => {
      const message = decodeMessage(frame);
      // Meanwhile its victim makes commits from live blocks, which look like the effect of this response.
      if (message.ok && message.value.type === "range") return [{ frame, extraMs: 500 }];
      if (!message.ok || message.value.type !== "hello") return [{ frame }];
      world.countMisbehaviour("boaster");
      return [{ frame: encodeMessage({ ...message.value, lastCommit: Number.MAX_SAFE_INTEGER }) }];
    });
    const reconnect = (): void => {
      for (const { author } of world.writers)
        if (author !== writer.author) world.links.ban(writer.id, author, 20);
      world.scheduler.after(3000 + world.random.below(3000), reconnect);
    };
    world.scheduler.after(2000, reconnect);
  },
};

export const livenessAdversaries: readonly Adversary[] = [
  abstainer,
  divider,
  hoarder,
  sniper,
  reticent,
  numerologist,
  filler,
  flooder,
  boaster,
  truant,
  shunner,
];
