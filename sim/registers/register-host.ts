import type { RegisterTransport } from "../../src/app/client/registers/index.ts";
import { RegisterReplica } from "../../src/app/host/register-server/index.ts";
import type { Prng } from "../../src/core/base/index.ts";
import type { Member, Network } from "../../src/core/committee/index.ts";
import type { Signer, Verifier } from "../../src/core/crypto/index.ts";
import {
  decodeRecord,
  decodeRequest,
  RegisterServer,
  RegisterStore,
  type RegisterView,
  type RegisterWrites,
  respondToTransfer,
  signProposal,
  storedWire,
} from "../../src/core/register/index.ts";
import type { StateStore } from "../../src/io/ports/index.ts";
import { SimStateStore } from "../kernel/stores.ts";

/** The world as register hosts see it. */
export interface RegisterRealm {
  readonly random: Prng;
  readonly verifier: Verifier;
  readonly nowMs: number;
  signer(name: string): Signer;
  network(epoch: number): Network;
  wayOf(name: string, known: () => number, learn: (epoch: number) => void): RegisterTransport;
  sleep(ms: number): Promise<void>;
}

/** Ways in which a register server lies. */
export const registerLies = [
  "silent",
  "forgetful",
  "frozen",
  "forging",
  "misleading",
  /** Says that it keeps nothing of earlier epochs, as hosts do once others have everything, and shows an empty list. */
  "denying",
] as const;
export type RegisterLie = (typeof registerLies)[number];

/** Registers for which a forger invents records. */
const forgedNames = ["debian/stable", "notice", "lease"];

/** An answer, or the code of a refusal. */
export type Said = Uint8Array | { readonly refused: string };

/** One host: an unmodified register desk on a simulated disk that can lose power, or a liar with the same keys. */
export class RegisterHost {
  readonly name: string;
  readonly #realm: RegisterRealm;
  readonly store: SimStateStore;
  #desk: RegisterReplica | undefined;
  #lying: { readonly how: RegisterLie; readonly view: RegisterView } | undefined;
  life = 0;
  epoch = 0;
  /** The first epoch of which it is a member. */
  joined: number | undefined;
  /** The keys of epochs below this one are erased. */
  readonly erasedBelow = { epoch: 0 };

  constructor(realm: RegisterRealm, name: string) {
    this.#realm = realm;
    this.name = name;
    this.store = new SimStateStore(() => undefined);
  }

  get isUp(): boolean {
    return this.#desk !== undefined || this.#lying !== undefined;
  }

  get isLiar(): boolean {
    return this.#lying !== undefined;
  }

  get isReady(): boolean {
    return this.#lying !== undefined || this.#desk?.isReady === true;
  }

  member(epoch: number): Member {
    const key = (role: string) => this.#realm.signer(`${this.name} ${role}`).publicKey;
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
    return this.#realm.network(epoch).writers.find(({ name }) => name === this.name)?.index;
  }

  /** Starts from the disk. `isWhole`: the disk lost nothing. */
  async boot(epoch: number, isWhole = true): Promise<void> {
    const { signer, verifier } = this.#realm;
    const life = ++this.life;
    this.epoch = epoch;
    const transport = this.#realm.wayOf(
      this.name,
      () => this.epoch,
      () => undefined,
    );
    this.#desk = new RegisterReplica({
      store: this.#storeIn(life),
      verifier,
      transport,
      node: signer.call(this.#realm, `${this.name} node`),
      nowMs: () => this.#realm.nowMs,
      mayWrite: () => true,
    });
    await this.#enter(epoch, isWhole);
  }

  /** Enters all epochs up to `epoch` in turn, and erases the keys of those that it leaves. */
  async comeTo(epoch: number): Promise<void> {
    if (this.life === 0) await this.boot(this.joined ?? epoch);
    while (this.epoch < epoch && this.isUp) {
      this.epoch++;
      await this.#enter(this.epoch, true);
      this.erasedBelow.epoch = this.epoch;
    }
  }

  async #enter(epoch: number, isIntact: boolean): Promise<void> {
    const author = this.#authorIn(epoch);
    const signer = this.#realm.signer(`${this.name} cosign ${epoch}`);
    const writer = author === undefined ? undefined : { author, signer };
    await this.#desk?.enter(this.#realm.network(epoch), { writer, isIntact });
  }

  /** The store of one life: a flush takes time, and nothing is written after the end of that life. */
  #storeIn(life: number): StateStore {
    const { store } = this;
    const isOver = (): boolean => life !== this.life;
    return {
      get: (key) => store.get(key),
      range: (range) => store.range(range),
      keys: (range) => store.keys(range),
      write: (...parts) => (isOver() ? undefined : store.write(...parts)),
      flushed: async () => {
        await this.#realm.sleep(this.#realm.random.below(4));
        if (isOver()) return new Promise(() => undefined);
        return store.flushed();
      },
      frozen: () => store.frozen(),
      close: () => store.close(),
    };
  }

  crash(): void {
    this.life++;
    this.#desk = undefined;
    this.store.powerCut(this.#realm.random);
  }

  /** Turns the host into a liar that has its state and keys. */
  turn(how: RegisterLie): void {
    const isFrozen = how === "frozen" || how === "misleading";
    const stored = new Map(isFrozen ? this.store.backup() : []);
    for (const name of how === "forging" ? forgedNames : [])
      for (const [key, value] of this.#forge(name)) if (value !== undefined) stored.set(key, value);
    const known = [...stored].sort(([a], [b]) => (a < b ? -1 : 1));
    const get = (key: string): Uint8Array | undefined =>
      how === "misleading" ? this.#mislead(key, stored) : stored.get(key);
    this.life++;
    this.#desk = undefined;
    this.#lying = {
      how,
      view: {
        get,
        range: ({ start, end, reverse = false }) => {
          const found = known.filter(([key]) => key >= start && key < end);
          const shown = found.flatMap(([key]): [string, Uint8Array][] => {
            const value = get(key);
            return value === undefined ? [] : [[key, value]];
          });
          return reverse ? shown.reverse() : shown;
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
    const others = [...stored].filter(([one]) => one.startsWith(kind));
    const other = others[this.#realm.random.below(others.length + 1)]?.[1];
    const own = stored.get(key);
    const chosen = this.#realm.random.chance(0.5) ? own : other;
    const found = chosen && decodeRecord(storedWire(chosen));
    if (found?.ok !== true || this.#realm.random.chance(0.5)) return chosen;
    const shelf = new RegisterStore({ get: () => undefined, range: () => [], keys: () => [] });
    shelf.putRecord({ ...found.value, consents: { ...found.value.consents, votes: [] } });
    return [...shelf.writes.values()].find((value) => value !== undefined && value.length > 6);
  }

  /** Makes a record that no client wrote, far ahead in time and with an invalid certificate. */
  #forge(name: string): RegisterWrites {
    const { group } = this.#realm.network(0);
    const by = this.#realm.signer(`${this.name} node`);
    const at = { n: 2 ** 20, client: by.publicKey };
    const value = Buffer.from(`forged ${this.name}`);
    const shelf = new RegisterStore({ get: () => undefined, range: () => [], keys: () => [] });
    const votes = [0, 1, 2, 3].map((author) => [author, by.sign(value)] as const);
    shelf.putRecord({
      ...signProposal({ group, name, at, value }, by),
      consents: { epoch: 0, votes },
    });
    return shelf.writes;
  }

  async answer(wire: Uint8Array): Promise<Said | undefined> {
    if (this.#lying !== undefined) return this.#lie(wire, this.#lying);
    if (this.#desk === undefined) return { refused: "ECONNREFUSED" };
    const said = await this.#desk.respond(wire);
    return said.ok ? said.value : { refused: said.error.code };
  }

  #handOver(asked: Parameters<typeof respondToTransfer>[1], view: RegisterView): Said {
    const { group } = this.#realm.network(0);
    const signer = this.#realm.signer(`${this.name} node`);
    return respondToTransfer(view, asked, {
      group,
      author: this.#authorIn(asked.sourceEpoch) ?? 0,
      signer,
    });
  }

  /** Signs any answer, in every epoch whose key it still has, and stores nothing. */
  #lie(
    wire: Uint8Array,
    { how, view }: { how: RegisterLie; view: RegisterView },
  ): Said | undefined {
    const request = decodeRequest(wire);
    if (how === "silent" || !request.ok) return undefined;
    const asked = request.value;
    const { epoch } = asked;
    if (asked.kind === "inventory" || asked.kind === "fetch")
      return how === "denying" && asked.sourceEpoch < epoch
        ? { refused: "NOT_FOUND" }
        : this.#handOver(asked, view);
    const author = this.#authorIn(epoch);
    if (author === undefined || epoch < this.erasedBelow.epoch) return { refused: "NOT_A_WRITER" };
    const server = new RegisterServer({
      network: this.#realm.network(epoch),
      author,
      verifier: this.#realm.verifier,
      view,
      signer: this.#realm.signer(`${this.name} cosign ${epoch}`),
      mayWrite: () => true,
    });
    const handled = server.handle(asked);
    const reply = handled.ok ? server.sign([handled.value.reply])[0] : undefined;
    return reply ?? { refused: handled.ok ? "" : handled.error.code };
  }
}
