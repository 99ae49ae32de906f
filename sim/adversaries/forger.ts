import { type Author, limits, Prng, Round } from "../../src/core/base/index.ts";
import { type Segment, segmentOf } from "../../src/core/consensus/index.ts";
import { type Block, dagConfigOf, genesisRef, type Ref } from "../../src/core/dag/index.ts";
import { messageKinds, signAppend } from "../../src/core/mirror/index.ts";
import type { WorldContext } from "../consensus/world-context.ts";
import { type Adversary, randomDigest } from "./adversary.ts";
import { compliantScript, ScriptedWriter } from "./scripted-writer.ts";

/** What the forgers of one world sign at most. It only limits the cost of a seed. */
const budget = { bytes: 128 * 2 ** 20, blocks: 6000 };

const payloadKinds = ["empty", "bulk", "bulk", "costly", "costly"] as const;
/** What a forged block has as the parent by a member of the coalition. */
const parentKinds = ["twin", "twin", "twin", "none", "earlier", "invented"] as const;
/** Hosts refuse a pushed block that builds on a twin by its own author, so that is rare. */
const ownKinds = ["none", "none", "none", "twin", "earlier", "invented"] as const;
type ParentKind = (typeof parentKinds)[number];

/** How forged blocks are combined. */
interface Style {
  readonly depth: number;
  /** The kind of parent that they prefer, and how often they use it. */
  readonly habit: { readonly kind: ParentKind; readonly chance: number };
  /** What a pushed block has as the parent by its own author. */
  readonly ownKind: ParentKind;
  /** Whether blocks with forged parents have payload too. Those wait in a quota of their recipient. */
  readonly fillsAll: boolean;
}

/** Time after which the forgers look at what their victim has kept of an attempt, milliseconds. */
const reviewMs = 1500;

/**
 * The Byzantine writers that share their keys and their blocks. They try random styles, see how much of each attempt
 * their victim keeps, and mostly repeat the style that has cost it most.
 */
class Coalition {
  readonly members = new Map<Author, ScriptedWriter>();
  /** Whether they also make a block in every round, as honest writers do. */
  readonly takesPart: boolean;
  readonly #world: WorldContext;
  readonly #random: Prng;
  readonly #payloadKind: (typeof payloadKinds)[number];
  #style: Style;
  #best: { readonly style: Style; readonly keptBytes: number } | undefined;
  /** The blocks of the current attempt. */
  #forged: Block[] = [];
  readonly #everyMs: number;
  /** `author/round` → the last block that was forged for it. */
  readonly #earlier = new Map<string, Ref>();
  /** Member → the highest round in which it has pushed a forged block. */
  readonly #pushed = new Map<Author, number>();
  readonly #used = { bytes: 0, blocks: 0 };
  #segments: readonly Segment[] | undefined;

  constructor(world: WorldContext) {
    this.#world = world;
    this.#random = new Prng(world.random.next());
    this.takesPart = this.#random.chance(0.3);
    this.#payloadKind = this.#pick(payloadKinds);
    this.#style = this.#drawStyle();
    this.#everyMs = this.#pick([100, 200, 400]);
    this.#repeat();
  }

  #drawStyle(): Style {
    return {
      depth: this.#random.below(7),
      habit: { kind: this.#pick(parentKinds), chance: this.#pick([0.7, 1, 1]) },
      ownKind: this.#pick(ownKinds),
      fillsAll: this.#random.chance(0.2),
    };
  }

  #pick<T>(items: readonly T[]): T {
    return items[this.#random.below(items.length)] as T;
  }

  #repeat(): void {
    if (this.#isSpent) return;
    this.#world.scheduler.after(this.#everyMs, () => {
      this.#strike();
      this.#repeat();
    });
  }

  get #isSpent(): boolean {
    return this.#used.bytes > budget.bytes || this.#used.blocks > budget.blocks;
  }

  /** Shows a forged block, near the round of a victim, to that victim and perhaps to others. */
  #strike(): void {
    const honest = this.#world.writers.filter(({ isHonest }) => isHonest);
    const [target, ...others] = honest;
    const victims = honest.slice(0, 1 + this.#pick([0, 0, 1, others.length]));
    const [victimRound = 0] = this.#world.positionsOf(target?.id ?? "");
    const [author, member] = this.#pick([...this.members]);
    const pushed = this.#pushed.get(author) ?? 0;
    // A host bans a writer whose pushes often go back to an earlier round, so they seldom do.
    const round = this.#random.chance(0.03)
      ? victimRound + 1 - this.#random.below(limits.gcRounds + 2)
      : Math.max(pushed + 1, victimRound - Math.floor(limits.gcRounds / 2));
    if (round > victimRound + 1) return;
    this.#style = this.#best && this.#random.chance(0.6) ? this.#best.style : this.#drawStyle();
    this.#forged = [];
    const { depth, ownKind } = this.#style;
    const block = this.#forge(author, { round, depth: Math.min(round - 2, depth), ownKind });
    if (block === undefined) return;
    this.#pushed.set(author, Math.max(pushed, round));
    this.#world.countMisbehaviour("forger");
    for (const victim of victims) member.push(victim.author, block);
    const [style, forged] = [this.#style, this.#forged];
    this.#world.scheduler.after(reviewMs, () => {
      const kept = forged.filter(({ ref }) =>
        target?.machine?.recent({ ...ref, place: ref.round }),
      );
      const keptBytes = kept.reduce((sum, { wire }) => sum + wire.length, 0);
      if (keptBytes > (this.#best?.keptBytes ?? 0)) this.#best = { style, keptBytes };
    });
  }

  /** Signs a block whose parents by the coalition may be forged in turn, `depth` rounds deep. */
  #forge(
    author: Author,
    {
      round,
      depth,
      ownKind = this.#drawKind(),
    }: { round: number; depth: number; ownKind?: ParentKind },
  ): Block | undefined {
    const member = this.members.get(author);
    if (member === undefined || round < 2 || this.#isSpent) return undefined;
    const honest = member.refsAt(round - 1).filter((ref) => !this.members.has(ref.author));
    const partners = [...this.members.keys()]
      .filter((other) => other !== author)
      .flatMap((other) => this.#parent(other, { round, depth, kind: this.#drawKind() }) ?? []);
    if (partners.length > 0 && depth > 0)
      this.#world.countMisbehaviour("forger: builds on a partner's twin");
    const own =
      this.#parent(author, { round, depth, kind: ownKind }) ??
      genesisRef(dagConfigOf(this.#world.network), author);
    const others = [...honest, ...partners].sort((a, b) => a.author - b.author);
    const extras = {
      segments: depth === 0 || this.#style.fillsAll ? this.payload() : [],
      laterMs: 2 * (this.#used.blocks++ % 4096),
    };
    const block = member.signBlock(round, [own, ...others], extras);
    if (block === undefined) return undefined;
    this.#forged.push(block);
    this.#earlier.set(`${author}/${round}`, block.ref);
    for (const one of this.members.values()) one.offer(block);
    return block;
  }

  #drawKind(): ParentKind {
    const { kind, chance } = this.#style.habit;
    return this.#random.chance(chance) ? kind : this.#pick(parentKinds);
  }

  #parent(
    author: Author,
    { round, depth, kind }: { round: number; depth: number; kind: ParentKind },
  ): Ref | undefined {
    if (kind === "invented")
      return { round: Round(round - 1), author, digest: randomDigest(this.#world) };
    if (kind === "earlier") return this.#earlier.get(`${author}/${round - 1}`);
    if (kind === "none" || depth === 0) return undefined;
    return this.#forge(author, { round: round - 1, depth: depth - 1 })?.ref;
  }

  /** The payload of their next block: as much as a block holds of records that have no effect. */
  payload(): readonly Segment[] {
    if (this.#payloadKind === "empty" || this.#isSpent) return [];
    this.#world.countMisbehaviour(`forger: ${this.#payloadKind} payload`);
    this.#used.bytes += limits.payloadBytesMax;
    this.#segments ??= [this.#filledSegment()];
    return this.#segments;
  }

  #filledSegment(): Segment {
    const { network, signatures } = this.#world;
    const client = signatures.signer("stranger").publicKey;
    const record = {
      group: network.group,
      client,
      sequence: 1,
      lengths: Buffer.of(1, 0, 0, 0),
      data: Buffer.of(0),
    };
    const wire =
      this.#payloadKind === "costly"
        ? signAppend(record, signatures.signer("another stranger")).wire
        : Buffer.alloc(limits.payloadBytesMax / 16, 0xff);
    const count = Math.min(1024, Math.floor((limits.payloadBytesMax - 64) / (wire.length + 4)));
    return segmentOf(messageKinds.append, Array<Uint8Array>(count).fill(wire));
  }
}

const coalitions = new WeakMap<WorldContext, Coalition>();

/** It follows no scenario. It draws the parents, payloads, rounds and recipients of its blocks from all that it can sign. */
export const forger: Adversary = {
  name: "forger",
  description: "signs any blocks or votes that suit its victim, together with the other forgers",
  corrupt: (writer, world) => {
    const coalition = coalitions.get(world) ?? new Coalition(world);
    coalitions.set(world, coalition);
    const scripted = new ScriptedWriter(writer, world, {
      ...compliantScript,
      participates: () => coalition.takesPart,
      payload: () => coalition.payload(),
      onMisbehaviour: () => world.countMisbehaviour("forger"),
    });
    scripted.respondsAlways = true;
    writer.scripted = scripted;
    coalition.members.set(writer.author, scripted);
  },
};
