import { type Digest, defined, fail, limits, ok, type Result } from "../../../core/base/index.ts";
import { epochOf, type Network } from "../../../core/committee/index.ts";
import type { Signer, Verifier } from "../../../core/crypto/index.ts";
import {
  answerTransfer,
  decodeRequest,
  idIn,
  type RegisterRequest,
  RegisterServer,
  registerKeys,
  type TransferTrust,
  type Unsigned,
} from "../../../core/register/index.ts";
import type { StateStore } from "../../../io/ports/index.ts";
import type { RegisterWay } from "../../client/registers/index.ts";
import { Arrival, type ArrivalProgress } from "./arrival.ts";
import { Changes } from "./changes.ts";
import { Commits } from "./commits.ts";
import { Periods } from "./periods.ts";

/** Number and key of a writer in its epoch. */
export interface RegisterSeat {
  readonly author: number;
  /** Its key of this epoch, with which it also cosigns checkpoints. */
  readonly signer: Signer;
}

/** Keys removed in one step when registers are given up. */
const removedAtOnce = 4096;
const epochOver = fail("OTHER_EPOCH", "the epoch has ended meanwhile");

type Aside = <T>(work: () => Promise<T>) => Promise<T>;

/** The registers of a host in all epochs. A writer serves them to clients, and later to writers that take over. */
export class RegisterDesk {
  readonly #store: StateStore;
  readonly #verifier: Verifier;
  readonly #node: Signer;
  readonly #way: RegisterWay;
  readonly #nowMs: () => number;
  readonly #mayWrite: TransferTrust["mayWrite"];
  readonly #commits: Commits;
  readonly #periods: Periods;
  readonly #changes = new Changes();
  readonly #aside: Aside;
  #network: Network | undefined;
  #server: RegisterServer | undefined;
  /** Fetches registers that this host needs before it can serve them. */
  #arrival: Arrival | undefined;
  /** Fetches what it missed while it served on. */
  #filling: Arrival | undefined;
  #arriving: Promise<void> = Promise.resolve();
  #removing: Promise<void> = Promise.resolve();

  constructor(options: {
    readonly store: StateStore;
    readonly verifier: Verifier;
    /** The host's own key. It signs answers to hosts that take over. */
    readonly node: Signer;
    readonly way: RegisterWay;
    readonly nowMs: () => number;
    /** Whether the present policy permits a write. */
    readonly mayWrite: TransferTrust["mayWrite"];
    /** Runs what takes long, such as a list, when other work leaves room. Default: at once. */
    readonly aside?: Aside;
  }) {
    this.#store = options.store;
    this.#verifier = options.verifier;
    this.#node = options.node;
    this.#way = options.way;
    this.#nowMs = options.nowMs;
    this.#mayWrite = options.mayWrite;
    this.#aside = options.aside ?? ((work) => work());
    this.#commits = new Commits(options.store);
    this.#periods = new Periods(options.store, options.node.publicKey);
  }

  /** Whether the host has entered an epoch with this store before. */
  get isKnown(): boolean {
    return this.#periods.isKnown;
  }

  /** Whether the host has everything that was written before it became a writer. */
  get isReady(): boolean {
    return this.#periods.all.at(-1)?.isReady === true;
  }

  /** Whether the host also has what it missed before this epoch, while others stored it. New writers may rely on it. */
  get isWhole(): boolean {
    return this.isReady && this.#periods.whole >= (this.#network?.epoch ?? 0);
  }

  /** Progress of the transfer from earlier writers, while there is one. */
  get progress(): ArrivalProgress | undefined {
    return this.#arrival?.progress;
  }

  /**
   * Enters an epoch, with a `seat` if the host is one of its writers. The host acknowledges nothing more in the
   * previous epoch, and that is durable when this resolves. `isWhole`: the disk has lost nothing.
   */
  async enter(
    network: Network,
    { seat, isWhole }: { readonly seat?: RegisterSeat | undefined; readonly isWhole: boolean },
  ): Promise<void> {
    this.#server = undefined;
    await this.#leaveArrival();
    await this.#removing;
    if (this.#periods.isGivingUp) await this.#remove();
    this.#network = network;
    this.#periods.enter(network, isWhole);
    await this.#commits.sync();
    if (seat !== undefined) {
      const of = { view: this.#store, verifier: this.#verifier, mayWrite: this.#mayWrite };
      this.#server = new RegisterServer({ network, ...seat, ...of });
    }
    // A disk error ends the host anyway.
    this.#arriving = this.#arrive(network).catch(() => undefined);
  }

  // ── transfer from earlier writers ──

  /**
   * Fetches missing registers, oldest period first. Periods that are over count too: later writers ask this host for
   * them, and it may have to ask later writers.
   */
  async #arrive(network: Network): Promise<void> {
    const trust = { network, verifier: this.#verifier, mayWrite: this.#mayWrite };
    const self = this.#node.publicKey;
    const of = { trust, self, store: this.#store, way: this.#way, nowMs: this.#nowMs };
    for (const period of this.#periods.all) {
      if (period.isReady) continue;
      this.#arrival = new Arrival({ ...of, of: period.of, hasOwn: false });
      if (!(await this.#arrival.run())) return;
      this.#arrival = undefined;
      this.#periods.complete(period);
      await this.#commits.sync();
    }
    if (this.#server === undefined) return;
    const missedIn = this.#periods.missedIn(network);
    if (missedIn !== undefined) {
      this.#filling = new Arrival({ ...of, of: missedIn, hasOwn: true });
      if (!(await this.#filling.run())) return;
    }
    this.#periods.completeUntil(network.epoch);
    await this.#commits.sync();
  }

  async #leaveArrival(): Promise<void> {
    this.#arrival?.stop();
    this.#filling?.stop();
    await this.#arriving;
    this.#arrival = undefined;
    this.#filling = undefined;
  }

  /** Whether a name can be served. During the last transfer, names that have arrived are served already. */
  #isHere(name: string): boolean {
    if (this.isReady) return true;
    const isLastOne = this.#periods.all.filter(({ isReady }) => !isReady).length === 1;
    return isLastOne && (this.#arrival?.progress.until ?? "") > registerKeys.after(name);
  }

  // ── requests ──

  /**
   * Answers a request. With `wait`, first waits until the register holds another record than `known`. Faults:
   * MALFORMED_*, NOT_A_WRITER, NOT_READY, OTHER_EPOCH, BEHIND, and those of {@link RegisterServer.handle}.
   */
  async answer(
    wire: Uint8Array,
    wait?: { readonly ms: number; readonly signal?: AbortSignal; readonly known?: Digest },
  ): Promise<Result<Uint8Array>> {
    const request = decodeRequest(wire);
    if (!request.ok) return request;
    const asked = request.value;
    if (asked.kind === "inventory" || asked.kind === "fetch")
      return this.#aside(async () => this.#give(asked));
    const refusal = this.#refusal(asked);
    if (refusal !== undefined) return refusal;
    const server = defined(this.#server, "it is a writer");
    const name = nameOf(asked);
    if (wait !== undefined && name !== undefined)
      await this.#changes.until(name, () => this.#idOf(name) !== wait.known, wait);
    const said =
      name === undefined
        ? await this.#aside(() => this.#handle(server, asked, name))
        : await this.#handle(server, asked, name);
    if (!said.ok) return said;
    const [reply] = server.sign([said.value]);
    return ok(defined(reply, "one reply"));
  }

  /** Answers many requests, and signs the answers together. */
  async answerMany(wires: readonly Uint8Array[]): Promise<readonly Result<Uint8Array>[]> {
    const server = this.#server;
    const all = await Promise.all(
      wires.map(async (wire): Promise<Result<Unsigned>> => {
        const request = decodeRequest(wire);
        if (!request.ok) return request;
        const asked = request.value;
        const isShort = nameOf(asked) !== undefined && asked.kind !== "past";
        const refusal = isShort ? this.#refusal(asked) : fail("BAD_REQUEST", "send this alone");
        if (refusal !== undefined) return refusal;
        return this.#handle(defined(server, "it is a writer"), asked, nameOf(asked));
      }),
    );
    let room = limits.registerPageBytes;
    const fitting = all.map((one) => {
      if (!one.ok) return one;
      room -= one.value.body?.length ?? 0;
      return room > 0 ? one : fail("BUSY", "the answers together are too long; ask again");
    });
    const said = fitting.flatMap((one) => (one.ok ? [one.value] : []));
    const replies = said.length === 0 ? [] : (server?.sign(said) ?? []);
    return fitting.map((one) => (one.ok ? ok(defined(replies.shift(), "a reply each")) : one));
  }

  #refusal(asked: RegisterRequest): Result<never> | undefined {
    const { epoch = 0 } = this.#network ?? {};
    // Even if this host is no longer a writer, the client learns that there is a new committee.
    if (asked.epoch < epoch) return fail("OTHER_EPOCH", `the network is in epoch ${epoch}`);
    if (asked.epoch > epoch) return fail("BEHIND", `this host is still in epoch ${epoch}`);
    if (this.#server === undefined)
      return fail("NOT_A_WRITER", "this host is no writer of the network; ask those that are");
    const name = nameOf(asked);
    const isHere = name === undefined ? this.isReady : this.#isHere(name);
    return isHere
      ? undefined
      : fail("NOT_READY", "this writer is new and is still fetching registers from the others");
  }

  #idOf(name: string): Digest | undefined {
    const stored = this.#store.get(registerKeys.newest(name));
    return stored && idIn(stored);
  }

  async #handle(
    server: RegisterServer,
    request: RegisterRequest,
    name: string | undefined,
  ): Promise<Result<Unsigned>> {
    // A request that waited for a change may have outlived its epoch.
    if (server !== this.#server) return epochOver;
    const handled = server.handle(request);
    if (!handled.ok) return handled;
    const { writes, said } = handled.value;
    if (name !== undefined && writes.size > 0) {
      this.#store.write(writes);
      await this.#commits.syncFor(name);
      this.#changes.notify(name);
    } else if (name === undefined) await this.#commits.sync();
    else await this.#commits.settled(name);
    // A request is acknowledged in its own epoch, or not at all.
    return server === this.#server ? ok(said) : epochOver;
  }

  /** Transfers registers to writers of a later epoch, or to a fellow writer that lost its disk. */
  #give(request: Extract<RegisterRequest, { kind: "inventory" | "fetch" }>): Result<Uint8Array> {
    const network = this.#network;
    const { epoch, of } = request;
    const isSelf = ({ nodeKey }: { nodeKey: string }): boolean => nodeKey === this.#node.publicKey;
    const author = network && epochOf(network, of)?.writers.find(isSelf)?.index;
    const period = this.#periods.covering(of);
    if (network === undefined || author === undefined || period === undefined || of > epoch)
      return fail("NOT_FOUND", `this host was not a writer in epoch ${of}`);
    // This host must have left the epoch in question. Then it acknowledges nothing there that the asker would miss.
    if (network.epoch < epoch)
      return fail("BEHIND", `this host is still in epoch ${network.epoch}`);
    if (!period.isReady || (of === network.epoch && !this.isWhole))
      return fail("NOT_READY", "this host is still fetching registers itself");
    const { group } = network;
    return ok(answerTransfer(this.#store, request, { group, author, signer: this.#node }));
  }

  // ── removal ──

  /** Removes all registers. The host is no longer a writer, and others have them. */
  async giveUp(): Promise<void> {
    if (this.#server !== undefined || this.#periods.all.length === 0) return;
    await this.#leaveArrival();
    // From here on, no host gets a part that it would take for the whole, even if the removal is interrupted.
    this.#periods.giveUp(false);
    this.#removing = this.#remove();
    await this.#removing;
  }

  /** Removes the registers first and the accounts of their clients last, so that no account is ever too low. */
  async #remove(): Promise<void> {
    await this.#store.flushed();
    for (const range of [registerKeys, registerKeys.accounts])
      for (;;) {
        const some = [...this.#store.range({ ...range, limit: removedAtOnce })];
        if (some.length === 0) break;
        this.#store.write(some.map(([key]) => [key, undefined]));
        await this.#store.flushed();
      }
    this.#periods.giveUp(true);
    await this.#store.flushed();
  }

  async stop(): Promise<void> {
    this.#server = undefined;
    await this.#leaveArrival();
  }
}

function nameOf(request: RegisterRequest): string | undefined {
  if (request.kind === "prepare") return request.proposal.name;
  if (request.kind === "write") return request.record.name;
  return request.kind === "read" || request.kind === "past" ? request.name : undefined;
}
