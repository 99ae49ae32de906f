import { type Author, Author as authorOf, Digest, Round } from "../../src/core/base/index.ts";
import { encodePayload, type Segment } from "../../src/core/consensus/index.ts";
import { sha256 } from "../../src/core/crypto/index.ts";
import {
  type Block,
  blockFromWire,
  blockSigningBytes,
  blockTime,
  type CommitVote,
  dagConfigOf,
  encodeHeader,
  genesisRef,
  type Header,
  headerDigest,
  type Ref,
  refKey,
  type VerifiedBlock,
  wireOf,
} from "../../src/core/dag/index.ts";
import type { HostInput } from "../../src/core/replica/index.ts";
import { decodeMessage, encodeMessage } from "../consensus/messages.ts";
import type { SimWriter } from "../consensus/sim-writer.ts";
import type { WorldContext } from "../consensus/world-context.ts";

/** How a scripted writer deviates from an honest one. All its blocks are validly signed. */
export interface Script {
  /** Whether a peer gets one of this writer's own blocks, pushed or on request. */
  readonly sendsTo: (block: Block, peer: Author) => boolean;
  readonly votes: (round: number) => readonly CommitVote[];
  /** Junk that it sends to a peer just before a block. */
  readonly junk: (block: Block, peer: Author) => readonly Block[];
  /** Whether it creates a block in a round. */
  readonly participates: (round: number) => boolean;
  /** Whether it leaves this author's block of this round out of its parents. */
  readonly ignores: (author: Author, round: number) => boolean;
  /** The first parent of its block in a round, if that is not its previous block. */
  readonly ownParent: (round: number) => Ref | undefined;
  /** The payload of its next block. */
  readonly payload: () => readonly Segment[];
}

/** Makes an empty block in every round, and shows it to all. */
export const compliantScript: Script = {
  sendsTo: () => true,
  votes: () => [],
  junk: () => [],
  participates: () => true,
  ignores: () => false,
  ownParent: () => undefined,
  payload: () => [],
};

/** The optional parts of a block. `laterMs` is added to its time. */
interface BlockExtras {
  readonly commitVotes?: readonly CommitVote[];
  readonly segments?: readonly Segment[];
  readonly laterMs?: number;
}

/** Counts each block of a scripted writer as misbehaviour. */
interface MisbehaviourCounter {
  readonly onMisbehaviour: () => void;
}

/**
 * A Byzantine writer that runs no real host. It creates blocks, so that others may come to depend on them, and responds
 * to probes and fetches, but never orders, cosigns or serves anything else. Its script decides who sees which block.
 */
export class ScriptedWriter {
  /** Decides in which rounds its blocks abstain. Otherwise its clock does. */
  abstainsIn: ((round: number) => boolean) | undefined;
  /** Whether it also responds to a fetch for which it has nothing, so that its victim keeps asking. */
  respondsAlways = false;
  readonly #writer: SimWriter;
  readonly #world: WorldContext;
  readonly #script: Script & MisbehaviourCounter;
  readonly #links = new Map<Author, { session: number; hasHandshake: boolean }>();
  readonly #blocks = new Map<string, VerifiedBlock>();
  readonly #rounds = new Map<number, Map<Author, Ref>>();
  readonly #ownBlocks: Block[] = [];

  constructor(writer: SimWriter, world: WorldContext, script: Script & MisbehaviourCounter) {
    this.#writer = writer;
    this.#world = world;
    this.#script = script;
  }

  get #config(): ReturnType<typeof dagConfigOf> {
    return dagConfigOf(this.#world.network);
  }

  onInput(input: HostInput): void {
    if (input.type === "peer-down") this.#links.delete(input.peer);
    if (input.type === "peer-up") {
      this.#links.set(input.peer, { session: input.session, hasHandshake: false });
      const { group, epoch } = this.#config;
      const noProgress = { lastCommit: 0, recipientNewest: undefined, senderNewest: undefined };
      this.#send(
        input.peer,
        encodeMessage({ type: "hello", group, epoch, fromRound: 0, ...noProgress }),
      );
    }
    if (input.type === "message") this.#onFrame(input.peer, input.frame);
  }

  #send(peer: Author, frame: Uint8Array): void {
    const link = this.#links.get(peer);
    if (link !== undefined) this.#writer.transmit({ peer, session: link.session }, frame);
  }

  #onFrame(peer: Author, frame: Uint8Array): void {
    const message = decodeMessage(frame);
    if (!message.ok) return;
    const link = this.#links.get(peer);
    if (message.value.type === "hello" && link !== undefined) {
      link.hasHandshake = true;
      for (const block of this.#ownBlocks.slice(-100)) this.#sendBlock(peer, block);
    }
    if (message.value.type === "block") this.#onBlock(message.value.wire);
    if (message.value.type === "blocks")
      for (const wire of message.value.wires) this.#onBlock(wire);
    if (message.value.type === "probe") this.#send(peer, encodeMessage({ type: "probed" }));
    if (message.value.type === "fetch") this.#onFetch(peer, message.value.refs);
  }

  #onFetch(peer: Author, refs: readonly Ref[]): void {
    const blocks = refs.flatMap((ref) => this.#blocks.get(refKey(ref)) ?? []);
    const visible = blocks.filter(
      (block) => block.ref.author !== this.#writer.author || this.#script.sendsTo(block, peer),
    );
    const wires = visible.map(({ wire }) => wire);
    if (wires.length > 0 || this.respondsAlways)
      this.#send(peer, encodeMessage({ type: "blocks", wires }));
  }

  #onBlock(wire: Uint8Array): void {
    const block = blockFromWire(wire);
    if (!block.ok) return;
    this.#store(block.value);
    const { round } = block.value.ref;
    const { parentQuorum } = dagConfigOf(this.#world.network).rule;
    const authors = this.refsAt(round).length;
    const newest = this.#ownBlocks.at(-1)?.ref.round ?? 0;
    if (authors >= parentQuorum - Number(newest < round) && round >= newest)
      this.#propose(round + 1);
  }

  #store(block: VerifiedBlock): void {
    const { round, author } = block.ref;
    this.#blocks.set(refKey(block.ref), block);
    const refs = this.#rounds.get(round) ?? new Map<Author, Ref>();
    if (!refs.has(author)) refs.set(author, block.ref);
    this.#rounds.set(round, refs);
    for (const old of this.#rounds.keys()) if (old < round - 200) this.#rounds.delete(old);
    for (const [key, { ref }] of this.#blocks) {
      if (this.#blocks.size < 2000 || ref.round > round - 200) break;
      this.#blocks.delete(key);
    }
  }

  /** Creates a block for a round, preceded by one for the previous round if that is missing. */
  #propose(round: number): void {
    const newest = this.#ownBlocks.at(-1)?.ref.round ?? 0;
    if (newest >= round) return;
    const hasPrevious = this.#rounds.get(round - 1)?.has(this.#writer.author);
    if (hasPrevious !== true && round > 1 && newest < round - 1) this.#propose(round - 1);
    if (!this.#script.participates(round)) return;
    const block = this.signBlock(round, this.#parents(round), {
      commitVotes: this.#script.votes(round),
      segments: this.#script.payload(),
    });
    if (block === undefined) return;
    this.#ownBlocks.push(block);
    this.#store(block as VerifiedBlock);
    this.#script.onMisbehaviour();
    for (const peer of this.#links.keys()) this.#sendBlock(peer, block);
  }

  /** Serves a block to those who ask for it. */
  offer(block: Block): void {
    this.#blocks.set(refKey(block.ref), block as VerifiedBlock);
  }

  push(peer: Author, { wire }: Block): void {
    if (this.#links.get(peer)?.hasHandshake === true)
      this.#send(peer, encodeMessage({ type: "block", wire }));
  }

  #sendBlock(peer: Author, block: Block): void {
    if (this.#links.get(peer)?.hasHandshake !== true) return;
    for (const junk of this.#script.junk(block, peer)) this.push(peer, junk);
    if (this.#script.sendsTo(block, peer)) this.push(peer, block);
  }

  #parents(round: number): Ref[] {
    const config = this.#config;
    const own =
      this.#script.ownParent(round) ??
      this.#ownBlocks.at(-1)?.ref ??
      genesisRef(config, this.#writer.author);
    if (round > 1) {
      const previous = this.refsAt(round - 1).filter(({ author }) => author !== own.author);
      return [own, ...previous.sort((a, b) => a.author - b.author)];
    }
    const others = Array.from({ length: config.rule.n }, (_, i) => authorOf(i));
    return [
      own,
      ...others
        .filter((author) => author !== own.author)
        .map((author) => genesisRef(config, author)),
    ];
  }

  /** Returns the blocks of a round that it uses as parents. */
  refsAt(round: number): Ref[] {
    const refs = [...(this.#rounds.get(round)?.values() ?? [])];
    return refs.filter(({ author }) => !this.#script.ignores(author, round));
  }

  /** Signs a block. Returns `undefined` if it has too few parents to be valid. */
  signBlock(
    round: number,
    parents: readonly Ref[],
    { commitVotes = [], segments = [], laterMs = 0 }: BlockExtras = {},
  ): Block | undefined {
    const config = this.#config;
    const direct = parents.filter((parent) => parent.round === round - 1).length;
    if (direct < config.rule.parentQuorum) return undefined;
    const payload = encodePayload(segments);
    const clockMs = this.#writer.wallMs() + laterMs;
    const header: Header = {
      group: config.group,
      epoch: config.epoch,
      author: this.#writer.author,
      round: Round(round),
      tsMs: this.abstainsIn ? blockTime(clockMs, this.abstainsIn(round)) : clockMs,
      parents,
      payload: { digest: sha256(payload), bytes: payload.length, segments: segments.length },
      commitVotes,
    };
    const bytes = encodeHeader(header);
    const digest = headerDigest(header, bytes);
    const { block: signer } = this.#world.signersOf(this.#writer.author);
    const signed = { bytes, signature: signer.sign(blockSigningBytes(digest)) };
    const block = blockFromWire(wireOf(signed, payload));
    return block.ok ? block.value : undefined;
  }

  /**
   * Signs blocks whose parents do not exist, in eight rounds from `fromRound` on. They fill a peer's buffer of
   * suspended blocks.
   */
  signOrphans(count: number, fromRound: number): Block[] {
    const { n } = this.#config.rule;
    const blocks: Block[] = [];
    for (let i = 0; i < count; i++) {
      const round = fromRound + (i % 8);
      const parents = Array.from({ length: n }, (_, author) => ({
        round: Round(round - 1),
        author: authorOf(author),
        digest: Digest(sha256(Buffer.from(`${this.#world.random.next()}`))),
      })).filter(({ author }) => author !== this.#writer.author);
      const own = { ...parents[0], author: this.#writer.author } as Ref;
      const block = this.signBlock(round, [own, ...parents]);
      if (block !== undefined) blocks.push(block);
    }
    return blocks;
  }
}
