import type { RegisterTransport } from "../../src/app/client/registers/index.ts";
import { RegisterReplica } from "../../src/app/host/register-server/index.ts";
import type { Prng } from "../../src/core/base/index.ts";
import type { Member, Network } from "../../src/core/committee/index.ts";
import type { Signer, Verifier } from "../../src/core/crypto/index.ts";
import {
  decodeRecord,
  decodeRequest,
  isLater,
  type RegisterRecord,
  type RegisterRequest,
  RegisterServer,
  RegisterStore,
  type RegisterView,
  type RegisterWrites,
  registerKeys,
  respondToTransfer,
  signProposal,
  storedWire,
} from "../../src/core/register/index.ts";
import type { StateStore } from "../../src/io/ports/index.ts";
import { SimStateStore } from "../kernel/stores.ts";

/** The world as register hosts see it. */
export interface RegisterWorldContext {
  readonly random: Prng;
  readonly verifier: Verifier;
  readonly nowMs: number;
  signer(name: string): Signer;
  network(epoch: number): Network;
  createTransport(
    name: string,
    knownEpoch: () => number,
    onEpoch: (epoch: number) => void,
  ): RegisterTransport;
  sleep(ms: number): Promise<void>;
  onViolation(detail: string): void;
}

/** Byzantine behaviours of a register server. */
export const registerLies = [
  "silent",
  "forgetful",
  "frozen",
  "forging",
  "misleading",
  /**
   * Claims that it keeps nothing of earlier epochs, as hosts do once others have everything, and returns an empty list.
   */
  "denying",
  /** Serves its registers to a transfer, but each value only after almost three seconds. */
  "stalling",
  /** Hands every record that a client sends to the transfers at once, in a page that it never completes. */
  "feeding",
  /** Refuses every proposal a little later, with the newest record that a client has sent. */
  "refusing",
] as const;
export type RegisterLie = (typeof registerLies)[number];

const stallMs = 2700;

/** Registers for which a forger invents records. */
const forgedNames = ["debian/stable", "notice", "lease"];

/** A response, or the code of a refusal. */
export type RegisterResponse = Uint8Array | { readonly refused: string };

/**
 * One host: an unmodified register replica on a simulated disk that can lose power, or a Byzantine server with the same
 * keys.
 */
export class RegisterHost {
  readonly name: string;
  readonly #world: RegisterWorldContext;
  readonly store: SimStateStore;
  /** The records that clients have sent to a Byzantine server. */
  readonly #fed = new SimStateStore(() => undefined);
  #replica: RegisterReplica | undefined;
  #byzantine: { readonly behaviour: RegisterLie; readonly view: RegisterView } | undefined;
  incarnation = 0;
  epoch = 0;
  /** The first epoch of which it is a member. */
  joined: number | undefined;
  /** The keys of epochs below this one are erased. */
  readonly erasedBelow = { epoch: 0 };

  constructor(world: RegisterWorldContext, name: string) {
    this.#world = world;
    this.name = name;
    this.store = new SimStateStore(() => undefined);
  }

  get isUp(): boolean {
    return this.#replica !== undefined || this.#byzantine !== undefined;
  }

  get isByzantine(): boolean {
    return this.#byzantine !== undefined;
  }

  get isReady(): boolean {
    return this.#byzantine !== undefined || this.#replica?.isReady === true;
  }

  /** Whether it would report `transferred` in this epoch. A Byzantine server always does. */
  isCompleteIn(epoch: number): boolean {
    return this.isByzantine || (this.epoch === epoch && this.#replica?.isComplete === true);
  }

  /** Whether it is honest, and has the writes from before an epoch by its own account. */
  claimsWritesBefore(epoch: number): boolean {
    return this.epoch >= epoch && this.#replica?.isReady === true && (this.joined ?? 0) >= epoch;
  }

  removeAll(): void {
    void this.#replica?.removeAll();
  }

  member(epoch: number): Member {
    const key = (role: string) => this.#world.signer(`${this.name} ${role}`).publicKey;
    return {
      name: this.name,
      address: `${this.name}:1`,
      http: `http://${this.name}`,
      labels: {},
      nodeKey: key("node"),
      blockKey: key(`block ${epoch}`),
      cosignKey: key(`cosign ${epoch}`),
    };
  }

  #authorIn(epoch: number): number | undefined {
    return this.#world.network(epoch).writers.find(({ name }) => name === this.name)?.index;
  }

  /** Starts from the disk. `isIntact`: the disk lost nothing. */
  async boot(epoch: number, isIntact = true): Promise<void> {
    const { signer, verifier } = this.#world;
    const incarnation = ++this.incarnation;
    this.epoch = epoch;
    const transport = this.#world.createTransport(
      this.name,
      () => this.epoch,
      () => undefined,
    );
    this.#replica = new RegisterReplica({
      store: this.#storeFor(incarnation),
      verifier,
      transport,
      node: signer.call(this.#world, `${this.name} node`),
      nowMs: () => this.#world.nowMs,
      mayWrite: () => true,
    });
    await this.#enter(epoch, isIntact);
  }

  /** Enters all epochs up to `epoch` in order, and erases the keys of those that it leaves. */
  async advanceTo(epoch: number): Promise<void> {
    if (this.incarnation === 0) await this.boot(this.joined ?? epoch);
    while (this.epoch < epoch && this.isUp) {
      this.epoch++;
      await this.#enter(this.epoch, true);
      this.erasedBelow.epoch = this.epoch;
    }
  }

  async #enter(epoch: number, isIntact: boolean): Promise<void> {
    const author = this.#authorIn(epoch);
    const signer = this.#world.signer(`${this.name} cosign ${epoch}`);
    const writer = author === undefined ? undefined : { author, signer };
    await this.#replica?.enter(this.#world.network(epoch), { writer, isIntact });
  }

  /**
   * Returns the store of one incarnation: a flush takes time, and nothing is written after that incarnation has ended.
   */
  #storeFor(incarnation: number): StateStore {
    const { store } = this;
    const isOver = (): boolean => incarnation !== this.incarnation;
    return {
      get: (key) => store.get(key),
      range: (range) => store.range(range),
      keys: (range) => store.keys(range),
      write: (...parts) => (isOver() ? undefined : store.write(...parts)),
      drained: () => store.drained(),
      flushed: async () => {
        await this.#world.sleep(this.#world.random.below(4));
        if (isOver()) return new Promise(() => undefined);
        return store.flushed();
      },
      frozen: () => store.frozen(),
      close: () => store.close(),
    };
  }

  crash(): void {
    this.incarnation++;
    this.#replica = undefined;
    this.store.powerCut(this.#world.random);
  }

  /** Turns the host into a Byzantine server that has its state and keys. */
  corrupt(behaviour: RegisterLie): void {
    const isFrozen = ["frozen", "misleading", "stalling"].includes(behaviour);
    const stored = new Map(isFrozen ? this.store.backup() : []);
    for (const name of behaviour === "forging" ? forgedNames : [])
      for (const [key, value] of this.#forge(name)) if (value !== undefined) stored.set(key, value);
    const sorted = [...stored].sort(([a], [b]) => (a < b ? -1 : 1));
    const get = (key: string): Uint8Array | undefined =>
      behaviour === "misleading" ? this.#mislead(key, stored) : stored.get(key);
    this.incarnation++;
    this.#replica = undefined;
    this.#byzantine = {
      behaviour,
      view: {
        get,
        range: ({ start, end, reverse = false }) => {
          const inRange = sorted.filter(([key]) => key >= start && key < end);
          const entries = inRange.flatMap(([key]): [string, Uint8Array][] => {
            const value = get(key);
            return value === undefined ? [] : [[key, value]];
          });
          return reverse ? entries.reverse() : entries;
        },
        keys: () => [],
      },
    };
  }

  /**
   * Returns a record that is valid elsewhere: for another name, another client or an earlier time. It may lack its
   * certificate.
   */
  #mislead(key: string, stored: ReadonlyMap<string, Uint8Array>): Uint8Array | undefined {
    const kind = key.slice(0, 2);
    const others = [...stored].filter(([storedKey]) => storedKey.startsWith(kind));
    const other = others[this.#world.random.below(others.length + 1)]?.[1];
    const own = stored.get(key);
    const chosen = this.#world.random.chance(0.5) ? own : other;
    const decoded = chosen && decodeRecord(storedWire(chosen));
    if (decoded?.ok !== true || this.#world.random.chance(0.5)) return chosen;
    const scratch = new RegisterStore({ get: () => undefined, range: () => [], keys: () => [] });
    scratch.putRecord({ ...decoded.value, consents: { ...decoded.value.consents, votes: [] } });
    return [...scratch.writes.values()].find((value) => value !== undefined && value.length > 6);
  }

  /** Creates a record that no client wrote, with a timestamp far ahead and an invalid certificate. */
  #forge(name: string): RegisterWrites {
    const { group } = this.#world.network(0);
    const signer = this.#world.signer(`${this.name} node`);
    const at = { n: 2 ** 20, client: signer.publicKey };
    const value = Buffer.from(`forged ${this.name}`);
    const scratch = new RegisterStore({ get: () => undefined, range: () => [], keys: () => [] });
    const votes = [0, 1, 2, 3].map((author) => [author, signer.sign(value)] as const);
    scratch.putRecord({
      ...signProposal({ group, name, at, value }, signer),
      consents: { epoch: 0, votes },
    });
    return scratch.writes;
  }

  async respond(wire: Uint8Array): Promise<RegisterResponse | undefined> {
    const request = decodeRequest(wire);
    const query = request.ok ? request.value : undefined;
    if (this.#byzantine !== undefined) {
      const isStalled = this.#byzantine.behaviour === "stalling" && query?.kind === "fetch";
      if (isStalled) await this.#world.sleep(stallMs);
      if (this.#byzantine.behaviour === "refusing") await this.#world.sleep(100);
      return this.#respondFalsely(wire, this.#byzantine);
    }
    if (this.#replica === undefined) return { refused: "ECONNREFUSED" };
    const { incarnation } = this;
    const response = await this.#replica.respond(wire);
    if (response.ok && query?.kind === "write" && incarnation === this.incarnation)
      this.#checkDurable(query.record);
    return response.ok ? response.value : { refused: response.error.code };
  }

  #feed(record: RegisterRecord): void {
    const scratch = new RegisterStore(this.#fed);
    scratch.putRecord(record);
    this.#fed.write(scratch.writes);
    const invalid = this.#fed.get(registerKeys.newest(record.name));
    this.#fed.write([[registerKeys.newest("~"), invalid]]);
  }

  #checkDurable({ name, at }: RegisterRecord): void {
    const get = (key: string): Uint8Array | undefined => this.store.durableValue(key);
    const stored = new RegisterStore({ get, range: () => [], keys: () => [] }).currentHeader(name);
    if (stored === undefined || isLater(at, stored.at))
      this.#world.onViolation(`${this.name} acknowledged ${name} before it was on its disk`);
  }

  #respondToTransfer(
    request: Parameters<typeof respondToTransfer>[1],
    { behaviour, view }: { behaviour: RegisterLie; view: RegisterView },
  ): RegisterResponse {
    if (behaviour === "denying" && request.sourceEpoch < request.epoch)
      return { refused: "NOT_FOUND" };
    const { group } = this.#world.network(0);
    const signer = this.#world.signer(`${this.name} node`);
    return respondToTransfer(behaviour === "feeding" ? this.#fed : view, request, {
      group,
      author: this.#authorIn(request.sourceEpoch) ?? 0,
      signer,
    });
  }

  /** Signs any response, in every epoch whose key it still has, and stores nothing. */
  #respondFalsely(
    wire: Uint8Array,
    { behaviour, view }: { behaviour: RegisterLie; view: RegisterView },
  ): RegisterResponse | undefined {
    const request = decodeRequest(wire);
    if (behaviour === "silent" || !request.ok) return undefined;
    const query = request.value;
    const { epoch } = query;
    if (query.kind === "write") this.#feed(query.record);
    if (query.kind === "inventory" || query.kind === "fetch")
      return this.#respondToTransfer(query, { behaviour, view });
    const author = this.#authorIn(epoch);
    if (author === undefined || epoch < this.erasedBelow.epoch) return { refused: "NOT_A_WRITER" };
    const server = new RegisterServer({
      network: this.#world.network(epoch),
      author,
      verifier: this.#world.verifier,
      view: behaviour === "refusing" ? this.#fed : view,
      signer: this.#world.signer(`${this.name} cosign ${epoch}`),
      mayWrite: () => true,
    });
    const handled = server.handle(behaviour === "refusing" ? asRead(query) : query);
    const reply = handled.ok ? server.sign([handled.value.reply])[0] : undefined;
    return reply ?? { refused: handled.ok ? "" : handled.error.code };
  }
}

/** The response to a read looks like the refusal of a proposal. */
function asRead(request: RegisterRequest): RegisterRequest {
  const { epoch, nonce } = request;
  return request.kind === "prepare"
    ? { kind: "read", epoch, nonce, name: request.proposal.name }
    : request;
}
