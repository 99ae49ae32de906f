import { CodedError, Prng } from "../../src/core/base/index.ts";
import type { Signer } from "../../src/core/crypto/index.ts";
import {
  isLater,
  type RegisterRecord,
  RegisterStore,
  registerKeys,
  type Timestamp,
  zeroTimestamp,
} from "../../src/core/register/index.ts";
import { describeError, type RegisterCheck } from "../kernel/checks.ts";
import { isLinearizable, type Operation } from "../kernel/linearizable.ts";
import { ByzantineRegisterClient, registerAttacks } from "./byzantine-register-client.ts";
import { type RegisterHost, registerLies } from "./register-host.ts";
import { RegisterWorld } from "./register-world.ts";

/** An operation of a client, with its result. */
interface ClientOperation {
  readonly name: string;
  readonly kind: "read" | "write";
  /** What a write was asked to store, or what a read has returned. */
  value: string | undefined;
  at: Timestamp;
  readonly invoked: number;
  responded: number;
}

type Client = ReturnType<RegisterWorld["client"]>;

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
 * that they observe must be linearizable. Even seeds concentrate on the transfer to new writers, and every
 * fifth and seventh on a refounding and on a fault that moves.
 */
export async function runRegisters(seed: number): Promise<RegisterOutcome> {
  const run = new RegisterRun(seed);
  if (seed % 5 === 0) await run.runRefounding();
  else if (seed % 7 === 0) await run.runMovingFault();
  else await (seed % 2 === 0 ? run.runReplacements() : run.runFaultPhase());
  await run.runHealedPhase();
  run.checkHistory();
  const { world, drawn, history, violation } = run;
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
  readonly #names = [...names];
  /** A write for each name and epoch. */
  readonly #acknowledged = new Map<string, { name: string; at: Timestamp; epoch: number }>();
  #logicalTime = 0;
  #value = 0;
  #isBusy = true;
  #pendingCount = 0;
  violation: string | undefined;

  constructor(seed: number) {
    this.world = new RegisterWorld(seed);
    this.world.onThrown = (error) => this.#fail("I21", describeError(error));
    this.world.onViolation = (detail) => this.#fail("R", detail);
    this.#random = new Prng(seed ^ 0x4e9);
  }

  #fail(check: RegisterCheck, detail: string): void {
    this.violation ??= `${check} ${detail}`;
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

  /**
   * Writers are replaced one by one while one of them lies, and links are held up for seconds. Each round has a name
   * that is written once, so that no later operation repairs what a transfer has missed.
   */
  async runReplacements(): Promise<void> {
    const { world } = this;
    const random = this.#random;
    await world.boot();
    world.delayMs = 1 + random.below(20);
    void this.#watchTransfers();
    void this.#runClient(0);
    this.#corruptServer();
    for (let round = 2 + random.below(3); round > 0; round--) {
      await this.#writeOnce(`once/${round}`);
      const current = random.shuffled([...world.membersOf(world.newest)]);
      const newcomer = world.hosts.find(({ joined }) => joined === undefined);
      const isReplaced = newcomer !== undefined && this.#draw("one is replaced", 0.7);
      const members = isReplaced ? [...current.slice(1), newcomer] : current;
      const epochMs = [0, 200, 2000, 8000][random.below(4)] ?? 0;
      this.#holdLinks(members, [...new Set([...current, ...members])]);
      world.begin(members, 1 + random.below(2000));
      await world.run(epochMs);
      if (this.#draw("a crash", 0.2)) this.#crash();
    }
  }

  /**
   * The committee is lost, perhaps while it takes over from another. A liar may be among the survivors. The refounded
   * committee must end up with every record that an honest survivor has.
   */
  async runRefounding(): Promise<void> {
    const { world } = this;
    const random = this.#random;
    const unused = (): RegisterHost[] => world.hosts.filter(({ joined }) => joined === undefined);
    await world.boot();
    for (let i = 0; i < 3; i++) await this.#writeOnce(`once/${i}`);
    if (this.#draw("a refounding during a replacement", 0.7)) {
      const current = world.membersOf(world.newest);
      const count = 1 + random.below(4);
      const members = [...current.slice(count), ...unused().slice(0, count)];
      this.#holdLinks(members, current);
      world.begin(members, 1);
      await world.run(random.below(1500));
    }
    const hosts = random.shuffled(world.hosts.filter(({ joined }) => joined !== undefined));
    const lost = hosts.splice(0, 1 + random.below(hosts.length - 1));
    for (const host of lost) {
      if (random.chance(0.7)) host.crash();
      else host.corrupt("denying");
      host.joined = undefined;
    }
    const kept = hosts.filter((host) => world.membersOf(world.newest).includes(host));
    const fresh = unused().filter((host) => !lost.includes(host));
    const members = [...kept.slice(0, random.below(4)), ...fresh].slice(0, 4);
    world.heldUntilMs.clear();
    world.begin(members, 1 + random.below(2000), { isRefounded: true });
    await this.#checkRefounded(hosts);
  }

  async #checkRefounded(survivors: readonly RegisterHost[]): Promise<void> {
    const { world } = this;
    const hasRecord = (host: RegisterHost, name: string): boolean =>
      new RegisterStore(host.store).currentHeader(name) !== undefined;
    const kept = this.#names.filter((name) => survivors.some((host) => hasRecord(host, name)));
    await world.run(150_000);
    for (const host of world.membersOf(world.newest))
      for (const name of kept.filter((one) => !hasRecord(host, one)))
        this.#fail("I13", `${host.name} lacks ${name} after the refounding, but a survivor had it`);
    // What no survivor had is lost, and clients learn of a refounding from their operator.
    this.history.length = 0;
    this.#names.splice(0, Number.POSITIVE_INFINITY, "notice");
    world.firstKnownEpoch = world.newest.epoch;
  }

  /**
   * One writer misses a write, and another acknowledges it without keeping it, and is honest from then on. A new writer
   * may lie in its place. The two that have the write are slow while the committee changes.
   */
  async runMovingFault(): Promise<void> {
    const { world } = this;
    const random = this.#random;
    const name = "once/0";
    await world.boot();
    const [missing, cured, ...holders] = random.shuffled([...world.membersOf(world.newest)]);
    this.#names.push(name);
    world.heldUntilMs.set(`${name} ${missing?.name}`, 10_000);
    void this.#operate(name, world.client({ name }), world.signer("publisher of single writes"));
    await world.run(12_000);
    cured?.store.write([[registerKeys.newest(name), undefined]]);
    for (const from of ["client", ...world.hosts.map((host) => host.name)])
      for (const holder of holders)
        world.heldUntilMs.set(`${from} ${holder.name}`, world.nowMs + 4000);
    const stayers = world.membersOf(world.newest).filter((host) => host !== holders[0]);
    const joining = this.#draw("one is replaced", 0.7) ? world.hosts.slice(4, 5) : [];
    for (let epochs = 1 + random.below(3); epochs > 0; epochs--) {
      world.begin([...stayers, ...joining], 1);
      await world.run(100);
      for (const host of joining) host.corrupt("forgetful");
      void this.#operate(name, world.client());
      await world.run(random.below(2000));
    }
  }

  /** One writer misses the write. */
  async #writeOnce(name: string): Promise<void> {
    const { world } = this;
    if (!this.#draw("a write that one writer misses", 0.7)) return;
    const [missing] = this.#random.shuffled([...world.membersOf(world.newest)]);
    const link = `${name} ${missing?.name}`;
    world.heldUntilMs.set(link, world.nowMs + 20_000);
    this.#names.push(name);
    let isDone = false;
    void this.#operate(
      name,
      world.client({ name }),
      world.signer("publisher of single writes"),
    ).then(() => {
      isDone = true;
    });
    for (let ms = 0; ms < 1000 && !isDone; ms += 50) await world.run(50);
  }

  #holdLinks(members: readonly RegisterHost[], sources: readonly RegisterHost[]): void {
    const { world } = this;
    for (const member of members) {
      const share = [0, 0.5, 1][this.#random.below(3)] ?? 0;
      const untilMs = world.nowMs + this.#random.below(12_000);
      for (const source of sources)
        if (!source.isByzantine && this.#random.chance(share))
          world.heldUntilMs.set(`${member.name} ${source.name}`, untilMs);
    }
  }

  /** Has former writers drop their registers, and checks that a new writer that serves has every earlier write. */
  async #watchTransfers(): Promise<void> {
    const { world } = this;
    for (;;) {
      await world.sleep(100);
      world.removeTransferred();
      for (const host of world.membersOf(world.newest))
        for (const { name, at, epoch } of this.#acknowledged.values()) {
          const held = new RegisterStore(host.store).currentHeader(name)?.at ?? zeroTimestamp;
          if (host.claimsWritesBefore(epoch + 1) && isLater(at, held))
            this.#fail("I13", `${host.name} serves without the write to ${name} of epoch ${epoch}`);
        }
    }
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
    const own = world.signer(`publisher ${i}`);
    const signed = new Set<string>();
    const sign: Signer["sign"] = (message) => {
      signed.add(String(message));
      return own.sign(message);
    };
    // Anybody can complete a proposal, so a value with two could appear twice. A failed write may leave one open.
    for (let hasFailed = false; this.#isBusy; signed.clear()) {
      await world.sleep(this.#random.below(400));
      const name = names[this.#random.below(names.length)] ?? "notice";
      const signer = this.#random.chance(0.5) ? undefined : { publicKey: own.publicKey, sign };
      if (!(await this.#operate(name, client, signer))) hasFailed = true;
      if (signed.size > 1 && !hasFailed)
        this.#fail("I13", `one write to ${name} signed two timestamps`);
    }
  }

  /** Reads a register, or writes a new value if there is a signer. Returns whether that has succeeded. */
  async #operate(name: string, client: Client, signer?: Signer): Promise<boolean> {
    const value = signer && `value ${this.#value++}`;
    const operation: ClientOperation = {
      name,
      kind: signer === undefined ? "read" : "write",
      value,
      at: zeroTimestamp,
      invoked: ++this.#logicalTime,
      responded: Number.POSITIVE_INFINITY,
    };
    this.history.push(operation);
    this.#pendingCount++;
    try {
      const written = signer && (await client.write(name, Buffer.from(value ?? ""), signer));
      this.#complete(operation, (written ?? (await client.read(name))).record);
      const epoch = written?.stored.epoch;
      if (epoch !== undefined)
        this.#acknowledged.set(`${name} ${epoch}`, { name, at: operation.at, epoch });
      return true;
    } catch (error) {
      if (!(error instanceof CodedError)) this.#fail("I21", describeError(error));
      this.world.note(`${name}: ${String(error)}`);
      this.drawn.add(`refused: ${String((error as { code?: unknown }).code)}`);
      return false;
    } finally {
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
      if (attacker.violation !== undefined) this.#fail("R", attacker.violation);
    }
  }

  #complete(operation: ClientOperation, record: RegisterRecord | undefined): void {
    if (operation.kind === "read")
      operation.value = record?.value && Buffer.from(record.value).toString();
    operation.at = record?.at ?? zeroTimestamp;
    operation.responded = ++this.#logicalTime;
    this.world.note(`${operation.kind} ${operation.name} ${operation.value}`);
  }

  /** Ends all faults. Then every member must become ready and every operation must end. */
  async runHealedPhase(): Promise<void> {
    const { world } = this;
    this.#isBusy = false;
    world.lossPerThousand = 0;
    for (let ms = 0; ms < convergeMs; ms += 500) {
      await world.run(500);
      const { epoch } = world.newest;
      const members = world.membersOf(world.newest);
      for (const host of members) if (!host.isUp) void host.boot(epoch);
      if (this.#pendingCount === 0 && members.every((host) => host.isCompleteIn(epoch)))
        return this.#probe();
    }
    const states = world.hosts.map(
      (host) => `${host.name}:${host.epoch}${host.isReady ? "" : " not ready"}`,
    );
    this.#fail("I24", `${this.#pendingCount} operations still wait; ${states.join(", ")}`);
  }

  /** Each register must be read, written and read again. */
  async #probe(): Promise<void> {
    const { world } = this;
    const missing = new Set(this.#names);
    const probe = async (name: string): Promise<void> => {
      for (const signer of [undefined, world.signer("publisher 0"), undefined])
        if (!(await this.#operate(name, world.client(), signer))) return;
      missing.delete(name);
    };
    for (const name of this.#names) void probe(name);
    for (let ms = 0; ms < convergeMs && this.#pendingCount > 0; ms += 500) await world.run(500);
    if (missing.size > 0) this.#fail("I24", `cannot read and write ${[...missing].join(", ")}`);
  }

  checkHistory(): void {
    for (const name of this.#names) {
      const fault = findFault(this.history.filter((entry) => entry.name === name));
      if (fault !== undefined) this.#fail("I13", `${name} ${fault}`);
    }
  }
}

/** Describes why the history of one register is not linearizable. */
function findFault(history: readonly ClientOperation[]): string | undefined {
  const hasEnded = ({ responded }: ClientOperation): boolean =>
    responded < Number.POSITIVE_INFINITY;
  const valuesOf = (kind: string, all: readonly ClientOperation[]): Set<string | undefined> =>
    new Set(all.filter((one) => one.kind === kind).map(({ value }) => value));
  const [written, seen] = [valuesOf("write", history), valuesOf("read", history.filter(hasEnded))];
  const invented = [...seen].find((value) => value !== undefined && !written.has(value));
  if (invented !== undefined) return `returned a value that was never written: ${invented}`;
  // A write without a response that no read saw constrains nothing, and would double the search.
  const observed = history.filter(
    (one) => hasEnded(one) || (one.kind === "write" && seen.has(one.value)),
  );
  const reordered = findOutOfOrder(observed);
  if (reordered !== undefined)
    return `returned to an older timestamp: ${JSON.stringify(reordered)}`;
  const operations: Operation[] = observed.map((entry) => ({ ...entry, isDone: true }));
  if (operations.length >= 150 || isLinearizable(operations)) return undefined;
  return `is not linearizable: ${JSON.stringify(observed)}`;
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
