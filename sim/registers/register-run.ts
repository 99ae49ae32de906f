import { Prng } from "../../src/core/base/index.ts";
import {
  isLater,
  type RegisterRecord,
  type Timestamp,
  zeroTimestamp,
} from "../../src/core/register/index.ts";
import { isLinearizable, type Operation } from "../kernel/linearizable.ts";
import { registerLies } from "./register-host.ts";
import { RegisterRogue, registerTricks } from "./register-rogue.ts";
import { RegisterWorld } from "./register-world.ts";

/** An operation of a client, with its result. */
interface Done {
  readonly name: string;
  readonly kind: "read" | "write";
  value: string | undefined;
  at: Timestamp;
  readonly invoked: number;
  responded: number;
}

/** Result of a seed. */
export interface RegisterOutcome {
  readonly epochs: number;
  readonly operations: number;
  readonly violation: string | undefined;
  readonly simulatedMs: number;
  /** Equal for equal executions. */
  readonly trace: string;
  readonly drawn: ReadonlySet<string>;
}

const names = ["debian/stable", "notice", "lease"];
/** Without faults, everything that was begun ends within this virtual time, milliseconds. */
const calmMs = 60_000;

/**
 * Runs one seed: clients read and write despite liars, crashes, lost messages and new epochs. What they are told must
 * be linearizable.
 */
export async function runRegisters(seed: number): Promise<RegisterOutcome> {
  const run = new RegisterRun(seed);
  await run.troubles();
  const violation = (await run.calm()) ?? run.check();
  const { world, drawn, history } = run;
  return {
    epochs: world.newest.epoch,
    operations: history.length,
    violation,
    simulatedMs: world.nowMs,
    trace: world.trace(),
    drawn,
  };
}

class RegisterRun {
  readonly world: RegisterWorld;
  readonly drawn = new Set<string>();
  readonly history: Done[] = [];
  readonly #random: Prng;
  #instant = 0;
  #value = 0;
  #isBusy = true;
  #open = 0;
  #forked: string | undefined;

  constructor(seed: number) {
    this.world = new RegisterWorld(seed);
    this.#random = new Prng(seed ^ 0x4e9);
  }

  #draws(name: string, chance: number): boolean {
    const is = this.#random.chance(chance);
    if (is) this.drawn.add(name);
    return is;
  }

  async troubles(): Promise<void> {
    const { world } = this;
    await world.boot();
    if (this.#draws("lost messages", 0.5)) world.lost = 1 + this.#random.below(30);
    world.delayMs = 1 + this.#random.below(20);
    const clients = 2 + this.#random.below(4);
    for (let i = 0; i < clients; i++) void this.#client(i);
    if (this.#draws("a client cheats", 0.4)) void this.#cheat();
    await world.run(500);
    if (this.#draws("a writer lies", 0.6)) this.#turn();
    for (let i = this.#random.below(5); i > 0; i--) {
      await world.run(this.#random.below(3000));
      if (this.#draws("a crash", 0.5)) this.#crash();
      if (this.#draws("everybody loses power", 0.2)) this.#cutPower();
      this.#next();
      if (this.#draws("two epochs close to one another", 0.2)) this.#next();
    }
    await world.run(1000 + this.#random.below(3000));
  }

  #turn(): void {
    const members = this.world.membersOf(this.world.newest);
    const liar = members[this.#random.below(members.length)];
    const how = registerLies[this.#random.below(registerLies.length)] ?? "silent";
    this.drawn.add(`it is ${how}`);
    liar?.turn(how);
  }

  #crash(): void {
    const { world } = this;
    const up = world.membersOf(world.newest).filter((host) => host.isUp && !host.isLiar);
    const victim = up[this.#random.below(up.length)];
    victim?.crash();
    world.scheduler.after(this.#random.below(3000), () => void victim?.boot(world.newest.epoch));
  }

  #cutPower(): void {
    const { world } = this;
    for (const host of world.membersOf(world.newest).filter((one) => one.isUp && !one.isLiar)) {
      host.crash();
      world.scheduler.after(this.#random.below(500), () => void host.boot(world.newest.epoch));
    }
  }

  /** Begins an epoch: with the same writers and new keys, with some replaced, or with all replaced. */
  #next(): void {
    const { world } = this;
    const now = world.membersOf(world.newest);
    const others = this.#random.shuffled(
      world.hosts.filter((host) => !now.includes(host) && !host.isLiar && host.life === 0),
    );
    const kinds = ["the same writers", "one is replaced", "nobody stays", "two are replaced"];
    const kind = kinds[this.#random.below(kinds.length)] ?? "";
    const count =
      { "the same writers": 0, "one is replaced": 1, "two are replaced": 2 }[kind] ?? now.length;
    const joining = others.slice(0, count);
    if (joining.length < count) return;
    this.drawn.add(kind);
    const staying = this.#random.shuffled([...now]).slice(count);
    world.begin([...staying, ...joining], 1 + this.#random.below(2000));
  }

  async #client(i: number): Promise<void> {
    const { world } = this;
    const client = world.client();
    const signer = world.signer(`publisher ${i}`);
    while (this.#isBusy) {
      await world.sleep(this.#random.below(400));
      const name = names[this.#random.below(names.length)] ?? "notice";
      const kind = this.#random.chance(0.5) ? "read" : "write";
      const value = kind === "read" ? undefined : `value ${this.#value++}`;
      const done: Done = {
        name,
        kind,
        value,
        at: zeroTimestamp,
        invoked: ++this.#instant,
        responded: Number.POSITIVE_INFINITY,
      };
      this.history.push(done);
      this.#open++;
      try {
        const record =
          value === undefined
            ? (await client.read(name)).record
            : (await client.write(name, Buffer.from(value), signer)).record;
        this.#told(done, record);
      } catch (error) {
        world.note(`client ${i}: ${String(error)}`);
        this.drawn.add(`refused: ${String((error as { code?: unknown }).code)}`);
      }
      this.#open--;
    }
  }

  /** Runs a cheating client. Each proposal that it signs may have been written, at any time from then on. */
  async #cheat(): Promise<void> {
    const { world } = this;
    const rogue = new RegisterRogue({
      way: world.clientWay(),
      signer: world.signer("rogue"),
      verifier: world.verifier,
      random: this.#random,
      signed: ({ name, at, value }) => {
        const invoked = ++this.#instant;
        const text = value && Buffer.from(value).toString();
        this.history.push({
          name,
          kind: "write",
          value: text,
          at,
          invoked,
          responded: Number.POSITIVE_INFINITY,
        });
      },
    });
    while (this.#isBusy) {
      await world.sleep(this.#random.below(1500));
      const name = names[this.#random.below(names.length)] ?? "notice";
      const trick = registerTricks[this.#random.below(registerTricks.length)] ?? registerTricks[0];
      this.drawn.add(trick);
      const seen = this.history.filter((one) => one.name === name && one.at.n < 2 ** 30);
      await rogue.play(
        trick,
        name,
        Math.max(0, ...seen.map(({ at }) => at.n)) - this.#random.below(2),
      );
      this.#forked = rogue.forked;
    }
  }

  #told(done: Done, record: RegisterRecord | undefined): void {
    done.value = record?.value === undefined ? undefined : Buffer.from(record.value).toString();
    done.at = record?.at ?? zeroTimestamp;
    done.responded = ++this.#instant;
    this.world.note(`${done.kind} ${done.name} ${done.value}`);
  }

  /** Ends all faults. Then every member must become ready and every operation must end. */
  async calm(): Promise<string | undefined> {
    const { world } = this;
    this.#isBusy = false;
    world.lost = 0;
    for (let ms = 0; ms < calmMs; ms += 500) {
      await world.run(500);
      const { epoch } = world.newest;
      const members = world.membersOf(world.newest);
      for (const host of members) if (!host.isUp) void host.boot(epoch);
      if (this.#open === 0 && members.every((host) => host.isReady && host.epoch === epoch))
        return this.#lastReads();
    }
    const where = world.hosts.map(
      (host) => `${host.name}:${host.epoch}${host.isReady ? "" : " not ready"}`,
    );
    return `after the faults ended, ${this.#open} operations still wait; ${where.join(", ")}`;
  }

  async #lastReads(): Promise<string | undefined> {
    const { world } = this;
    /** Name → why its read did not end. */
    const missing = new Map(names.map((name) => [name, "no answer"]));
    for (const name of names) {
      const done: Done = {
        name,
        kind: "read",
        value: undefined,
        at: zeroTimestamp,
        invoked: ++this.#instant,
        responded: Number.POSITIVE_INFINITY,
      };
      this.history.push(done);
      void world
        .client()
        .read(name)
        .then(
          ({ record }) => {
            this.#told(done, record);
            missing.delete(name);
          },
          (error) => missing.set(name, String(error)),
        );
    }
    await world.run(20_000);
    const [first] = missing;
    return first && `last read of ${first.join(": ")}`;
  }

  check(): string | undefined {
    if (this.#forked !== undefined) return this.#forked;
    for (const name of names) {
      const of = this.history.filter((one) => one.name === name);
      const said = of.filter(
        ({ kind, responded }) => kind === "write" || responded < Number.POSITIVE_INFINITY,
      );
      const written = new Set(of.flatMap(({ kind, value }) => (kind === "write" ? [value] : [])));
      const made = said.find(
        ({ kind, value }) => kind === "read" && value !== undefined && !written.has(value),
      );
      if (made !== undefined) return `${name} returned a value that nobody wrote: ${made.value}`;
      const late = outOfOrder(said);
      if (late !== undefined) return `${name} went back: ${JSON.stringify(late)}`;
      const operations: Operation[] = said.map((one) => ({ ...one, isDone: true }));
      if (operations.length < 150 && !isLinearizable(operations))
        return `${name} is not linearizable: ${JSON.stringify(said)}`;
    }
    return undefined;
  }
}

/** Finds two operations of which the later one saw or wrote something older. */
function outOfOrder(history: readonly Done[]): readonly Done[] | undefined {
  const ended = history.filter(({ responded }) => responded < Number.POSITIVE_INFINITY);
  for (const a of ended)
    for (const b of ended) {
      if (a.responded >= b.invoked) continue;
      const isSound = b.kind === "write" ? isLater(b.at, a.at) : !isLater(a.at, b.at);
      if (!isSound) return [a, b];
    }
  return undefined;
}
