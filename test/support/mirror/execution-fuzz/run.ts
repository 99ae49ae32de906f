import { Author, equalBytes, limits, protocolVersions } from "../../../../src/core/base/index.ts";
import {
  decodeLeaf,
  type Executed,
  encodeState,
  type MirrorEvent,
  type MirrorState,
  messageKinds,
  type OrderedMessage,
  signedSource,
} from "../../../../src/core/mirror/index.ts";
import { accuse, falseShares, misbehaviour, opinion, slander, split } from "./accusers.ts";
import { change, jointGrant, pardon, policy, refound, signingRule } from "./administrators.ts";
import { Mutator, signAgain } from "./mutate.ts";
import { Publishers } from "./publishers.ts";
import { takedown } from "./takedowns.ts";
import { FuzzWorld } from "./world.ts";
import { Writers } from "./writers.ts";

const kindNames = new Map<number, string>(
  Object.entries(messageKinds).map(([name, kind]) => [kind, name]),
);

/** What must have happened in a campaign for it to mean anything. `KIND`: a message of that kind took effect. */
export const expected: readonly string[] = [
  ...Object.keys(messageKinds),
  ...["epoch", "upgrade", "writer left", "refounding", "split", "snapshot"],
  ...["event convicted", "event unsealed", "event joint-key", "switch"],
];

/** Does something, or returns messages to order. */
type Action = (() => OrderedMessage | readonly OrderedMessage[]) | (() => void);

/** One history, drawn from a seed. Even seeds begin at protocol version 2, 3 or 4, odd ones at version 1. */
class Run {
  readonly world: FuzzWorld;
  readonly #mutator: Mutator;
  readonly #writers: Writers;
  readonly #publishers: Publishers;
  /** Kind → the messages that were ordered, in all epochs. */
  readonly #history = new Map<number, OrderedMessage[]>();
  /** The share of messages that a liar changes. With too many, nothing gets far. */
  readonly #lying: number;
  /** The last batch, for reports. */
  batch: readonly OrderedMessage[] = [];

  constructor(world: FuzzWorld) {
    this.world = world;
    this.#mutator = new Mutator(this.world.dice);
    this.#writers = new Writers(this.world);
    this.#publishers = new Publishers(this.world, this.#mutator);
    this.#lying = this.world.dice.oneOf(0.03, 0.1, 0.3);
  }

  /** Creates a threshold key with a signing rule. Random steps rarely get that far before a refounding or a split. */
  beginWithKey(): void {
    this.#submit([...this.#writers.due(), change(this.world, "joint-key")]);
    for (let round = 0; round < 3; round++) this.#submit(this.#writers.due());
    this.#submit([signingRule(this.world)]);
    this.#wantSignature();
  }

  /** Stages updates until one takes effect. Random steps rarely get that far. */
  beginWithStage(): void {
    for (let i = 0; i < 60 && !this.world.counts.has("switch"); i++) {
      this.#submit([this.#publishers.staged()]);
      this.#submit(this.#writers.due());
    }
  }

  step(): void {
    const { world } = this;
    const { dice } = world;
    if (dice.chance(0.1))
      world.nowMs += dice.oneOf(2000, 11_000, 61_000, 700_000, 3_600_000, limits.pendingUpdateMs);
    if (dice.chance(0.05)) world.snapshot();
    const actions = this.#actions();
    const drawn = dice.oneOf(
      ...actions.flatMap(([weight, act]) => Array<Action>(weight).fill(act)),
    );
    this.#submit([drawn() ?? []].flat());
    if (dice.chance(0.6)) this.#submit(dice.shuffled(this.#writers.due()));
  }

  #actions(): readonly (readonly [weight: number, Action])[] {
    const { world } = this;
    const publishers = this.#publishers;
    return [
      [12, () => publishers.update()],
      [5, () => publishers.embargo()],
      [6, () => publishers.staged()],
      [2, () => [change(world, "grant"), publishers.update()]],
      [3, () => this.#publishTogether()],
      [2, () => publishers.approvals()],
      [4, () => publishers.append()],
      [6, () => this.#wantSignature()],
      [10, () => change(world)],
      [3, () => [change(world, "replace"), change(world, "end-epoch")]],
      [3, () => change(world, "end-epoch")],
      [2, () => [change(world, "upgrade"), change(world, "end-epoch")]],
      [7, () => signingRule(world)],
      [3, () => policy(world)],
      [3, () => pardon(world)],
      [4, () => takedown(world)],
      [3, () => opinion(world)],
      [5, () => misbehaviour(world)],
      [6, () => falseShares(world)],
      [8, () => this.#slander()],
      [12, () => this.#replay()],
      [1, () => refound(world)],
      [1, () => split(world)],
    ];
  }

  /** An update that needs the approval of a second publisher. */
  #publishTogether(): readonly OrderedMessage[] {
    const { world } = this;
    this.#submit([jointGrant(world), this.#publishers.update(world.publishers[0])]);
    return this.#publishers.approvals();
  }

  #wantSignature(): void {
    // It waits for a signature if a signing rule is in force.
    this.#submit([this.#publishers.release()]);
    this.#submit(this.#writers.due());
    const want = this.#publishers.want();
    this.#writers.wants = want === undefined ? [] : [want];
  }

  #old(kind: number): OrderedMessage | undefined {
    return this.world.dice.pick(this.#history.get(kind) ?? []);
  }

  /** Old messages of any epoch, as they were and changed. */
  #replay(): readonly OrderedMessage[] {
    const { dice } = this.world;
    return [0, 1, 2, 3].flatMap((i) => {
      const old = this.#old(dice.pick(this.#history.keys()) ?? 0);
      return old === undefined ? [] : [i === 0 ? old : this.#lie(old)];
    });
  }

  #slander(): readonly OrderedMessage[] {
    const { world } = this;
    const old = this.#old(world.dice.oneOf(messageKinds.share, messageKinds.joint));
    if (old === undefined) return [];
    const other = this.#old(messageKinds.joint) ?? old;
    return [old, this.#lie(old)].flatMap((message) => slander(world, message, other));
  }

  #lie(message: OrderedMessage): OrderedMessage {
    const changed = { ...message, bytes: this.#mutator.mutate(message.bytes) };
    return { ...changed, bytes: signAgain(changed, this.world) };
  }

  /** Orders messages in batches of random sizes. Liars put changed copies before some of them. */
  #submit(honest: readonly OrderedMessage[]): void {
    const { dice } = this.world;
    const queue = honest.flatMap((one) =>
      dice.chance(this.#lying) ? [this.#lie(one), one] : [one],
    );
    while (queue.length > 0)
      queue.push(...this.#order(queue.splice(0, dice.chance(0.6) ? 1 : 1 + dice.below(12))));
  }

  /** Returns the evidence that writers order in response. */
  #order(drafts: readonly OrderedMessage[]): readonly OrderedMessage[] {
    const { world } = this;
    // The order has no author outside of the present committee.
    const size = world.network.writers.length;
    this.batch = drafts.map((one) => ({ ...one, author: Author(one.author % size) }));
    for (const message of this.batch) {
      this.#mutator.learn(message.bytes);
      this.#history.set(message.kind, [...(this.#history.get(message.kind) ?? []), message]);
      world.count("messages");
    }
    const before = world.state;
    const applications = world.dice.chance(0.1) ? 1 : 0;
    const done = world.order(this.batch, applications);
    if (applications > 0) world.count("application");
    for (const event of done.events) world.count(`event ${nameOf(event)}`);
    if (done.state.stages.size < before.stages.size) world.count("switch");
    if (hasSignedUpdate(done)) world.count("signed update");
    // Only a batch of one message shows which message had an effect.
    const [only, ...more] = this.batch;
    if (only !== undefined && more.length === 0 && applications === 0 && hasEffect(before, done))
      world.count(kindNames.get(only.kind) ?? "");
    world.enterNextEpoch();
    return done.events.flatMap((event) => this.#reaction(event));
  }

  #reaction(event: MirrorEvent): readonly OrderedMessage[] {
    if (event.type === "false-share")
      return [accuse(this.world, { kind: event.type, message: event.message })];
    if (event.type !== "false-part") return [];
    return [accuse(this.world, { kind: event.type, message: event.message, about: event.subject })];
  }

  /** Hosts stop at a protocol version that they do not know. */
  get isOver(): boolean {
    return this.world.state.protocol > protocolVersions.newest;
  }
}

const nameOf = (event: MirrorEvent): string =>
  event.type === "finished" ? event.outcome : event.type;

/** Whether a batch published an update of a threshold key. */
function hasSignedUpdate({ writes }: Executed): boolean {
  return [...writes].some(([key, value]) => {
    const leaf = value && key.startsWith("l/") ? decodeLeaf(value) : undefined;
    if (leaf?.ok !== true || leaf.value.kind !== "update") return false;
    return leaf.value.outcome === "published" && leaf.value.source.startsWith(signedSource);
  });
}

function hasEffect(before: MirrorState, { state, writes, events }: Executed): boolean {
  if (events.some(({ type }) => type === "ignored")) return false;
  const { commit, tsMs, log, checkpointMs } = before;
  const rest = encodeState({ ...state, commit, tsMs, log, checkpointMs });
  return (
    !equalBytes(rest, encodeState(before)) ||
    events.some(({ type }) => type !== "checkpoint-due") ||
    [...writes.keys()].some((key) => !/^(l|m|s|meta)\//.test(key))
  );
}

/** Executes the history of a seed in a world. Throws like {@link fuzzExecution}. */
export function fuzzWorld(world: FuzzWorld, seed: number, steps: number): void {
  const run = new Run(world);
  try {
    if (seed % 6 === 2) run.beginWithStage();
    if (seed % 4 > 1) run.beginWithKey();
    for (let step = 0; step < steps && !run.isOver; step++) run.step();
  } catch (cause) {
    const { commit, protocol } = world.state;
    const kinds = run.batch.map(({ kind }) => kindNames.get(kind)).join(", ");
    const where = `after commit ${commit.index}, protocol version ${protocol}, batch of ${kinds}`;
    throw new Error(`seed ${seed} fails ${where}`, { cause });
  }
}

/**
 * Executes the history of a seed, and adds what happened to `counts`. Throws if execution or the judge throws, if
 * execution skips anything, or if a host that starts from a snapshot computes something else.
 */
export function fuzzExecution(seed: number, steps: number, counts: Map<string, number>): void {
  const world = new FuzzWorld(seed);
  try {
    fuzzWorld(world, seed, steps);
  } catch (cause) {
    const repeat = `npm run fuzz -- execution --seed ${seed} --seeds 1 --steps ${steps}`;
    throw new Error(`${(cause as Error).message}; repeat: ${repeat}`, { cause });
  } finally {
    for (const [what, count] of world.counts) counts.set(what, (counts.get(what) ?? 0) + count);
  }
}

/** The counts as one line. */
export function summary(counts: ReadonlyMap<string, number>): string {
  return [...counts]
    .sort()
    .map(([what, count]) => `${what} ${count}`)
    .join(", ");
}
