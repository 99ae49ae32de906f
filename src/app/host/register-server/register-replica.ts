import {
  type Digest,
  defined,
  fail,
  limits,
  ok,
  type Result,
  type RuleContext,
} from "../../../core/base/index.ts";
import { epochOf, type Network } from "../../../core/committee/index.ts";
import type { Signer, Verifier } from "../../../core/crypto/index.ts";
import {
  decodeRequest,
  type RegisterRequest,
  RegisterServer,
  registerKeys,
  respondToTransfer,
  storedId,
  type TransferTrust,
  type UnsignedReply,
} from "../../../core/register/index.ts";
import type { StateStore } from "../../../io/ports/index.ts";
import type { RegisterTransport } from "../../client/registers/index.ts";
import { ChangeWaiters } from "./change-waiters.ts";
import { removeForgedTimestamps } from "./forged-timestamps.ts";
import { GroupCommit } from "./group-commit.ts";
import { scanCursors } from "./inventory-scan.ts";
import { MissingRegisters } from "./missing-registers.ts";
import { isLostSince, isRecovery, Periods } from "./periods.ts";
import type { RegisterTransferProgress } from "./register-transfer.ts";

/** Index and key of a writer in its epoch. */
export interface RegisterWriterIdentity {
  readonly author: number;
  /** Its key of this epoch, with which it also cosigns checkpoints. */
  readonly signer: Signer;
}

/** Keys deleted in one step while the registers are removed. */
const removalBatchSize = 4096;
const epochOver = fail("OTHER_EPOCH", "the epoch has ended meanwhile");

type LowPriorityRunner = <T>(work: () => Promise<T>, client?: string) => Promise<T>;

interface EntryOptions {
  readonly writer?: RegisterWriterIdentity | undefined;
  /** False if the store is known to lack acknowledged writes. */
  readonly isIntact: boolean;
  /** The host has lost other data, so the store may be old too. It fetches before it serves. */
  readonly isDoubted?: boolean;
  /** The last epoch in which a store of this host served clients, if that is known. */
  readonly servedEpoch?: number | undefined;
  /** Called once the fetch has removed that doubt. */
  readonly onConfirmed?: () => Promise<void>;
  /** The protocol version of the epoch. Default: the newest. */
  readonly rules?: Pick<RuleContext, "protocol">;
  /** Awaited before any response to a client, and when the transfer ends. */
  readonly activate?: (() => Promise<void>) | undefined;
}

/** How long a new writer may fetch before it reports that, milliseconds. After a refounding it takes half of this. */
const joiningMs = 60_000;
/** The same for a writer that has stayed in a changed committee, and lacks little. */
const catchUpMs = 5000;

/** The registers of a host in all epochs. A writer serves them to clients, and later to the writers that succeed it. */
export class RegisterReplica {
  readonly #store: StateStore;
  readonly #verifier: Verifier;
  readonly #node: Signer;
  readonly #transport: RegisterTransport;
  readonly #nowMs: () => number;
  readonly #mayWrite: TransferTrust["mayWrite"];
  readonly #groupCommit: GroupCommit;
  readonly #periods: Periods;
  readonly #changeWaiters = new ChangeWaiters();
  readonly #runLowPriority: LowPriorityRunner;
  #network: Network | undefined;
  #server: RegisterServer | undefined;
  #missing: MissingRegisters | undefined;
  #enteredMs = 0;
  #activate: (() => Promise<void>) | undefined;
  #removing: Promise<void> = Promise.resolve();

  constructor(options: {
    readonly store: StateStore;
    readonly verifier: Verifier;
    /** The host's node key. It signs the responses of a state transfer. */
    readonly node: Signer;
    readonly transport: RegisterTransport;
    readonly nowMs: () => number;
    /** Whether the current policy permits a write. */
    readonly mayWrite: TransferTrust["mayWrite"];
    /** Runs long work, such as a listing, at low priority. By default it runs at once. */
    readonly runLowPriority?: LowPriorityRunner;
  }) {
    this.#store = options.store;
    this.#verifier = options.verifier;
    this.#node = options.node;
    this.#transport = options.transport;
    this.#nowMs = options.nowMs;
    this.#mayWrite = options.mayWrite;
    this.#runLowPriority = options.runLowPriority ?? ((work) => work());
    this.#groupCommit = new GroupCommit(options.store);
    this.#periods = new Periods(options.store, options.node.publicKey);
  }

  /** Whether the host has entered an epoch with this store before. */
  get isKnown(): boolean {
    return this.#periods.isKnown;
  }

  /** Whether the host has everything that was written before it became a writer. */
  get isReady(): boolean {
    return this.#missing?.doubtedEpoch === undefined && this.#periods.all.at(-1)?.isReady === true;
  }

  /** Whether the host knows that it lacks registers. */
  get isFetching(): boolean {
    return this.#periods.all.at(-1)?.isReady === false;
  }

  /** Whether it cannot serve, for another reason than that it has just joined. */
  get isMissingWrites(): boolean {
    if (this.#missing?.doubtedEpoch !== undefined) return true;
    if (this.#missing?.unsafeEpoch !== undefined)
      return this.#nowMs() - this.#enteredMs > catchUpMs;
    const last = this.#periods.all.at(-1);
    if (last?.isReady !== false) return false;
    return isRecovery(last) || this.#nowMs() - this.#enteredMs > joiningMs;
  }

  /** The last epoch that the store has entered, or -1. */
  get enteredEpoch(): number {
    return this.#periods.entered;
  }

  /** Whether the host also has the writes that it missed before this epoch. If so, new writers may rely on it. */
  get isComplete(): boolean {
    return this.isReady && this.#periods.completeBefore >= (this.#network?.epoch ?? 0);
  }

  /** Progress of the transfer from earlier writers, while there is one. */
  get progress(): RegisterTransferProgress | undefined {
    return this.#missing?.progress;
  }

  /**
   * Enters an epoch, with a `writer` identity if the host is in its committee. The host acknowledges nothing more in
   * the previous epoch, and that is durable when this resolves.
   */
  async enter(
    network: Network,
    {
      writer,
      isIntact,
      isDoubted = false,
      servedEpoch,
      onConfirmed,
      rules,
      activate,
    }: EntryOptions,
  ): Promise<void> {
    this.#server = undefined;
    await this.#missing?.stop();
    await this.#removing;
    if (this.#periods.isRemoving) await this.#remove();
    await removeForgedTimestamps(this.#store, network, this.#periods.entered);
    this.#network = network;
    this.#activate = activate;
    this.#enteredMs = this.#nowMs();
    // If a refounding came since, no quorum may have what this host has lost.
    const wasRefounded = servedEpoch !== undefined && isLostSince(network, servedEpoch);
    const lostEpoch = wasRefounded ? servedEpoch : network.epoch;
    const earlier = this.#missing?.doubtedEpoch;
    this.#periods.enter(network, isIntact ? undefined : lostEpoch);
    const missing = new MissingRegisters({
      network,
      periods: this.#periods,
      isWriter: writer !== undefined,
      doubtedEpoch: isDoubted || (earlier ?? 0) > network.epoch ? lostEpoch : earlier,
      transfer: {
        trust: { network, verifier: this.#verifier, mayWrite: this.#mayWrite },
        self: this.#node.publicKey,
        view: this.#store,
        commit: this.#groupCommit,
        transport: this.#transport,
        nowMs: this.#nowMs,
      },
      onConfirmed,
      activate,
    });
    this.#missing = missing;
    await this.#groupCommit.sync();
    if (writer !== undefined) {
      const deps = { view: this.#store, verifier: this.#verifier, mayWrite: this.#mayWrite };
      this.#server = new RegisterServer({ network, rules, ...writer, ...deps });
    }
    missing.start();
  }

  // ── requests ──

  /**
   * Responds to a request. With `wait`, first waits until the register holds a record other than `known`. Error codes:
   * MALFORMED_*, NOT_A_WRITER, NOT_READY, OTHER_EPOCH, BEHIND, and those of {@link RegisterServer.handle}.
   */
  async respond(
    wire: Uint8Array,
    wait?: { readonly ms: number; readonly signal?: AbortSignal; readonly known?: Digest },
    client?: string,
  ): Promise<Result<Uint8Array>> {
    const decoded = decodeRequest(wire);
    if (!decoded.ok) return decoded;
    const request = decoded.value;
    if (request.kind === "inventory" || request.kind === "fetch")
      return this.#runLowPriority(async () => this.#serveTransfer(request), client);
    const refusal = this.#checkRequest(request);
    if (refusal !== undefined) return refusal;
    const server = defined(this.#server, "it is a writer");
    const name = registerName(request);
    if (wait !== undefined && name !== undefined)
      await this.#changeWaiters.until(name, () => this.#currentRecordId(name) !== wait.known, wait);
    const response =
      name === undefined
        ? await this.#runLowPriority(() => this.#handle(server, request, name), client)
        : await this.#handle(server, request, name);
    if (!response.ok) return response;
    const [reply] = server.sign([response.value]);
    return ok(defined(reply, "one reply"));
  }

  /** Responds to a batch of requests, with one batch signature. */
  async respondToBatch(wires: readonly Uint8Array[]): Promise<readonly Result<Uint8Array>[]> {
    const server = this.#server;
    let last: ReturnType<typeof decodeRequest> | undefined;
    const results = await Promise.all(
      wires.map(async (wire): Promise<Result<UnsignedReply>> => {
        // Otherwise each request of a batch could use up the decoder's budget.
        const decoded = last?.ok === false ? last : decodeRequest(wire);
        last = decoded;
        if (!decoded.ok) return decoded;
        const request = decoded.value;
        const isShort = registerName(request) !== undefined && request.kind !== "past";
        const refusal = isShort
          ? this.#checkRequest(request)
          : fail("BAD_REQUEST", "send this alone");
        if (refusal !== undefined) return refusal;
        return this.#handle(defined(server, "it is a writer"), request, registerName(request));
      }),
    );
    let bytesLeft = limits.registerPageBytes;
    const fitting = results.map((result) => {
      if (!result.ok) return result;
      bytesLeft -= result.value.body?.length ?? 0;
      return bytesLeft > 0 ? result : fail("BUSY", "the answers together are too long; ask again");
    });
    const unsigned = fitting.flatMap((result) => (result.ok ? [result.value] : []));
    const replies = unsigned.length === 0 ? [] : (server?.sign(unsigned) ?? []);
    return fitting.map((result) =>
      result.ok ? ok(defined(replies.shift(), "a reply each")) : result,
    );
  }

  #checkRequest(request: RegisterRequest): Result<never> | undefined {
    const { epoch = 0 } = this.#network ?? {};
    // Even if this host is no longer a writer, the client learns that there is a new committee.
    if (request.epoch < epoch) return fail("OTHER_EPOCH", `the network is in epoch ${epoch}`);
    if (request.epoch > epoch) return fail("BEHIND", `this host is still in epoch ${epoch}`);
    if (this.#server === undefined)
      return fail("NOT_A_WRITER", "this host is no writer of the network; ask those that are");
    const [name, unsafeEpoch] = [registerName(request), this.#missing?.unsafeEpoch];
    if (unsafeEpoch !== undefined && this.#missing?.isUnsafe(name) === true)
      return fail(
        "NOT_READY",
        `the committee has changed, and this writer is still fetching registers from that of epoch ${unsafeEpoch - 1}; keep those hosts running`,
      );
    return this.isReady || this.#missing?.hasArrived(name) === true
      ? undefined
      : fail(
          "NOT_READY",
          "this writer is new or lacks its data/registers, and is still fetching registers from the others",
        );
  }

  #currentRecordId(name: string): Digest | undefined {
    const stored = this.#store.get(registerKeys.newest(name));
    return stored && storedId(stored);
  }

  async #handle(
    server: RegisterServer,
    request: RegisterRequest,
    name: string | undefined,
  ): Promise<Result<UnsignedReply>> {
    if (this.#activate !== undefined) await this.#activate();
    // A request that waited for a change may have outlived its epoch.
    if (server !== this.#server) return epochOver;
    const handled = server.handle(request);
    if (!handled.ok) return handled;
    const { writes, reply: response } = handled.value;
    if (name !== undefined && writes.size > 0) {
      await this.#groupCommit.writeTo(name, writes);
      this.#changeWaiters.notify(name);
    } else if (name === undefined) await this.#groupCommit.sync();
    else await this.#groupCommit.settled(name);
    // A request is acknowledged in its own epoch, or not at all.
    return server === this.#server ? ok(response) : epochOver;
  }

  /** Transfers registers to writers of a later epoch, or to a fellow writer that lost its disk. */
  #serveTransfer(
    request: Extract<RegisterRequest, { kind: "inventory" | "fetch" }>,
  ): Result<Uint8Array> {
    const network = this.#network;
    const { epoch, sourceEpoch } = request;
    const isSelf = ({ nodeKey }: { nodeKey: string }): boolean => nodeKey === this.#node.publicKey;
    const author = network && epochOf(network, sourceEpoch)?.writers.find(isSelf)?.index;
    const period = this.#periods.covering(sourceEpoch);
    if (
      network === undefined ||
      author === undefined ||
      period === undefined ||
      sourceEpoch > epoch
    )
      return fail("NOT_FOUND", `this host was not a writer in epoch ${sourceEpoch}`);
    // This host must have left the source epoch. Otherwise it could still acknowledge a write that the requester
    // misses.
    if (network.epoch < epoch)
      return fail("BEHIND", `this host is still in epoch ${network.epoch}`);
    const isUnsafe = this.#mayLackWritesOf(sourceEpoch);
    // A requester relies on f+1 members of its own epoch, even if those have entered a later one.
    const isIncomplete =
      (sourceEpoch === epoch && this.#periods.completeBefore < epoch) ||
      this.#periods.uncollectedEpoch(network, sourceEpoch) !== undefined;
    // Nobody counts on the members of a lost committee to have everything, so a part is welcome.
    const isLost = isLostSince(epochOf(network, epoch) ?? network, sourceEpoch);
    if (!isLost && (!period.isReady || isUnsafe || isIncomplete))
      return fail("NOT_READY", "this host is still fetching registers itself");
    const { group } = network;
    return ok(respondToTransfer(this.#store, request, { group, author, signer: this.#node }));
  }

  #mayLackWritesOf(epoch: number): boolean {
    const { doubtedEpoch, unsafeEpoch = Number.POSITIVE_INFINITY } = this.#missing ?? {};
    return doubtedEpoch !== undefined || epoch >= unsafeEpoch;
  }

  // ── removal ──

  /** Removes all registers. The host is no longer a writer, and later writers have them. */
  async removeAll(): Promise<void> {
    if (this.#server !== undefined || this.#periods.all.length === 0) return;
    await this.#missing?.stop();
    // From now on no host can fetch a part and mistake it for the whole, even if the removal is interrupted.
    this.#periods.markRemoval(false);
    this.#removing = this.#remove();
    await this.#removing;
  }

  /** Removes the registers first and the accounts of their clients last, so that no account is ever too low. */
  async #remove(): Promise<void> {
    await this.#store.flushed();
    for (const range of [scanCursors, registerKeys, registerKeys.accounts])
      for (;;) {
        const entries = [...this.#store.range({ ...range, limit: removalBatchSize })];
        if (entries.length === 0) break;
        this.#store.write(entries.map(([key]) => [key, undefined]));
        await this.#store.flushed();
      }
    this.#periods.markRemoval(true);
    await this.#store.flushed();
  }

  async stop(): Promise<void> {
    this.#server = undefined;
    await this.#missing?.stop();
  }
}

function registerName(request: RegisterRequest): string | undefined {
  if (request.kind === "prepare") return request.proposal.name;
  if (request.kind === "write") return request.record.name;
  return request.kind === "read" || request.kind === "past" ? request.name : undefined;
}
