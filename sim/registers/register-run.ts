import { Prng } from "../../src/core/base/index.ts";
import {
  isLater,
  type RegisterRecord,
  type Timestamp,
  zeroTimestamp,
} from "../../src/core/register/index.ts";
import { isLinearizable, type Operation } from "../kernel/linearizable.ts";
import { ByzantineRegisterClient, registerAttacks } from "./byzantine-register-client.ts";
import { registerLies } from "./register-host.ts";
import { RegisterWorld } from "./register-world.ts";

/** An operation of a client, with its result. */
interface ClientOperation {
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
/** Without faults, every pending operation completes within this virtual time, milliseconds. */
const convergeMs = 60_000;

/**
 * Runs one seed: clients read and write despite Byzantine servers, crashes, lost messages and new epochs. The history
 * that they observe must be linearizable.
 */
export async function runRegisters(seed: number): Promise<RegisterOutcome> {
  const run = new RegisterRun(seed);
  await run.runFaultPhase();
  const violation = (await run.runHealedPhase()) ?? run.check();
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
  readonly history: ClientOperation[] = [];
  readonly #random: Prng;
  #logicalTime = 0;
  #value = 0;
  #isBusy = true;
  #pendingCount = 0;
  #violation: string | undefined;

  constructor(seed: number) {
    this.world = new RegisterWorld(seed);
    this.#random = new Prng(seed ^ 0x4e9);
  }

  /** Returns true with probability `chance`, and then records `name`, which appears in the JSON output. */
  #draw(name: string, chance: number): boolean {
    const isDrawn = this.#random.chance(chance);
    if (isDrawn) this.drawn.add(name);
    return isDrawn;
  }

  async runFaultPhase(): Promise<void> {
    const { world } = this;
    await world.boot();
    if (this.#draw("lost messages", 0.5)) world.lossPerThousand = 1 + this.#random.below(30);
    world.delayMs = 1 + this.#random.below(20);
    const clients = 2 + this.#random.below(4);
    for (let i = 0; i < clients; i++) void this.#runClient(i);
    if (this.#draw("a client cheats", 0.4)) void this.#runByzantineClient();
    await world.run(500);
    if (this.#draw("a writer lies", 0.6)) this.#corruptServer();
    for (let i = this.#random.below(5); i > 0; i--) {
      await world.run(this.#random.below(3000));
      if (this.#draw("a crash", 0.5)) this.#crash();
      if (this.#draw("everybody loses power", 0.2)) this.#cutPower();
      this.#beginEpoch();
      if (this.#draw("two epochs close to one another", 0.2)) this.#beginEpoch();
    }
    await world.run(1000 + this.#random.below(3000));
  }

  #corruptServer(): void {
    const members = this.world.membersOf(this.world.newest);
    const victim = members[this.#random.below(members.length)];
    const behaviour = registerLies[this.#random.below(registerLies.length)] ?? "silent";
    this.drawn.add(`it is ${behaviour}`);
    victim?.corrupt(behaviour);
  }

  #crash(): void {
    const { world } = this;
    const up = world.membersOf(world.newest).filter((host) => host.isUp && !host.isByzantine);
    const victim = up[this.#random.below(up.length)];
    victim?.crash();
    world.scheduler.after(this.#random.below(3000), () => void victim?.boot(world.newest.epoch));
  }

  #cutPower(): void {
    const { world } = this;
    for (const host of world
      .membersOf(world.newest)
      .filter((candidate) => candidate.isUp && !candidate.isByzantine)) {
      host.crash();
      world.scheduler.after(this.#random.below(500), () => void host.boot(world.newest.epoch));
    }
  }

  /** Begins an epoch: with the same writers and new keys, with some replaced, or with all replaced. */
  #beginEpoch(): void {
    const { world } = this;
    const current = world.membersOf(world.newest);
    const others = this.#random.shuffled(
      world.hosts.filter(
        (host) => !current.includes(host) && !host.isByzantine && host.incarnation === 0,
      ),
    );
    const kinds = ["the same writers", "one is replaced", "nobody stays", "two are replaced"];
    const kind = kinds[this.#random.below(kinds.length)] ?? "";
    const count =
      { "the same writers": 0, "one is replaced": 1, "two are replaced": 2 }[kind] ??
      current.length;
    const joining = others.slice(0, count);
    if (joining.length < count) return;
    this.drawn.add(kind);
    const staying = this.#random.shuffled([...current]).slice(count);
    world.begin([...staying, ...joining], 1 + this.#random.below(2000));
  }

  async #runClient(i: number): Promise<void> {
    const { world } = this;
    const client = world.client();
    const signer = world.signer(`publisher ${i}`);
    while (this.#isBusy) {
      await world.sleep(this.#random.below(400));
      const name = names[this.#random.below(names.length)] ?? "notice";
      const kind = this.#random.chance(0.5) ? "read" : "write";
      const value = kind === "read" ? undefined : `value ${this.#value++}`;
      const operation: ClientOperation = {
        name,
        kind,
        value,
        at: zeroTimestamp,
        invoked: ++this.#logicalTime,
        responded: Number.POSITIVE_INFINITY,
      };
      this.history.push(operation);
      this.#pendingCount++;
      try {
        const record =
          value === undefined
            ? (await client.read(name)).record
            : (await client.write(name, Buffer.from(value), signer)).record;
        this.#complete(operation, record);
      } catch (error) {
        world.note(`client ${i}: ${String(error)}`);
        this.drawn.add(`refused: ${String((error as { code?: unknown }).code)}`);
      }
      this.#pendingCount--;
    }
  }

  /** Runs a Byzantine client. Each proposal that it signs may have been written, at any time from then on. */
  async #runByzantineClient(): Promise<void> {
    const { world } = this;
    const attacker = new ByzantineRegisterClient({
      transport: world.clientTransport(),
      signer: world.signer("rogue"),
      verifier: world.verifier,
      random: this.#random,
      signed: ({ name, at, value }) => {
        const invoked = ++this.#logicalTime;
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
      const attack =
        registerAttacks[this.#random.below(registerAttacks.length)] ?? registerAttacks[0];
      this.drawn.add(attack);
      const seen = this.history.filter((entry) => entry.name === name && entry.at.n < 2 ** 30);
      await attacker.attack(
        attack,
        name,
        Math.max(0, ...seen.map(({ at }) => at.n)) - this.#random.below(2),
      );
      this.#violation = attacker.violation;
    }
  }

  #complete(operation: ClientOperation, record: RegisterRecord | undefined): void {
    operation.value =
      record?.value === undefined ? undefined : Buffer.from(record.value).toString();
    operation.at = record?.at ?? zeroTimestamp;
    operation.responded = ++this.#logicalTime;
    this.world.note(`${operation.kind} ${operation.name} ${operation.value}`);
  }

  /** Ends all faults. Then every member must become ready and every operation must end. */
  async runHealedPhase(): Promise<string | undefined> {
    const { world } = this;
    this.#isBusy = false;
    world.lossPerThousand = 0;
    for (let ms = 0; ms < convergeMs; ms += 500) {
      await world.run(500);
      const { epoch } = world.newest;
      const members = world.membersOf(world.newest);
      for (const host of members) if (!host.isUp) void host.boot(epoch);
      if (this.#pendingCount === 0 && members.every((host) => host.isReady && host.epoch === epoch))
        return this.#lastReads();
    }
    const states = world.hosts.map(
      (host) => `${host.name}:${host.epoch}${host.isReady ? "" : " not ready"}`,
    );
    return `after the faults ended, ${this.#pendingCount} operations still wait; ${states.join(", ")}`;
  }

  async #lastReads(): Promise<string | undefined> {
    const { world } = this;
    /** Name → why its read did not end. */
    const missing = new Map(names.map((name) => [name, "no response"]));
    for (const name of names) {
      const operation: ClientOperation = {
        name,
        kind: "read",
        value: undefined,
        at: zeroTimestamp,
        invoked: ++this.#logicalTime,
        responded: Number.POSITIVE_INFINITY,
      };
      this.history.push(operation);
      void world
        .client()
        .read(name)
        .then(
          ({ record }) => {
            this.#complete(operation, record);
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
    if (this.#violation !== undefined) return this.#violation;
    for (const name of names) {
      const all = this.history.filter((entry) => entry.name === name);
      const observed = all.filter(
        ({ kind, responded }) => kind === "write" || responded < Number.POSITIVE_INFINITY,
      );
      const written = new Set(all.flatMap(({ kind, value }) => (kind === "write" ? [value] : [])));
      const invented = observed.find(
        ({ kind, value }) => kind === "read" && value !== undefined && !written.has(value),
      );
      if (invented !== undefined)
        return `${name} returned a value that was never written: ${invented.value}`;
      const reordered = findOutOfOrder(observed);
      if (reordered !== undefined)
        return `${name} returned to an older timestamp: ${JSON.stringify(reordered)}`;
      const operations: Operation[] = observed.map((entry) => ({ ...entry, isDone: true }));
      if (operations.length < 150 && !isLinearizable(operations))
        return `${name} is not linearizable: ${JSON.stringify(observed)}`;
    }
    return undefined;
  }
}

/** Finds two operations of which the later one saw or wrote something older. */
function findOutOfOrder(
  history: readonly ClientOperation[],
): readonly ClientOperation[] | undefined {
  const ended = history.filter(({ responded }) => responded < Number.POSITIVE_INFINITY);
  for (const a of ended)
    for (const b of ended) {
      if (a.responded >= b.invoked) continue;
      const isSound = b.kind === "write" ? isLater(b.at, a.at) : !isLater(a.at, b.at);
      if (!isSound) return [a, b];
    }
  return undefined;
}
