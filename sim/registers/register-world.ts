import { createHash } from "node:crypto";
import {
  RegisterClient,
  type RegisterServerAddress,
  type RegisterTransport,
} from "../../src/app/client/registers/index.ts";
import { CodedError, type Digest, defined, Prng, toHex } from "../../src/core/base/index.ts";
import { type Network, networkOf, successorOf } from "../../src/core/committee/index.ts";
import type { Signer, Verifier } from "../../src/core/crypto/index.ts";
import { dag, dagGenesisSettings } from "../../src/core/dag/index.ts";
import { createSignatures } from "../kernel/crypto.ts";
import { Scheduler } from "../kernel/scheduler.ts";
import { RegisterHost, type RegisterWorldContext } from "./register-host.ts";

const startMs = 1_700_000_000_000;

/**
 * A simulation of registers only: hosts that serve them in successive epochs, and links that lose and delay messages.
 */
export class RegisterWorld implements RegisterWorldContext {
  readonly scheduler = new Scheduler();
  readonly random: Prng;
  readonly hosts: readonly RegisterHost[];
  readonly #signatures = createSignatures(false);
  readonly #networks: Network[] = [];
  readonly #trace = createHash("sha256");
  /** Messages lost per thousand. */
  lossPerThousand = 0;
  delayMs = 5;
  /** The epoch that a new client knows. */
  firstKnownEpoch = 0;
  /** Called if an honest server throws. To its client, that is only a request without a response. */
  onThrown: (error: unknown) => void = (error) => {
    throw error;
  };

  /** Called if an honest server breaks a rule. */
  onViolation: (detail: string) => void = (detail) => {
    throw new Error(detail);
  };
  /** Until when the requests on a link are held up, by `FROM TO`. */
  readonly heldUntilMs = new Map<string, number>();

  constructor(seed: number, { founders = 4, others = 8 } = {}) {
    this.random = new Prng(seed);
    this.hosts = Array.from(
      { length: founders + others },
      (_, i) => new RegisterHost(this, `h${i}`),
    );
    const writers = this.hosts.slice(0, founders).map((host) => host.member(0));
    const administrators = [this.signer("administrator").publicKey];
    const settings = { name: `registers ${seed}`, timeMs: startMs, administrators, threshold: 1 };
    const network = networkOf(
      { ...settings, ...dagGenesisSettings(founders), writers, publishers: [] },
      [dag],
    );
    if (!network.ok) throw new Error(network.error.detail);
    this.#networks.push(network.value);
  }

  get nowMs(): number {
    return this.scheduler.nowMs;
  }

  get verifier(): Verifier {
    return this.#signatures.verifier;
  }

  signer(name: string): Signer {
    return this.#signatures.signer(name);
  }

  sleep(ms: number): Promise<void> {
    return this.scheduler.sleep(ms);
  }

  trace(): string {
    return this.#trace.digest("hex").slice(0, 16);
  }

  /** Adds a text to the trace hash. Rewording such a text changes the traces of all seeds. */
  note(text: string): void {
    this.#trace.update(`${this.nowMs.toFixed(3)} ${text}\n`);
  }

  get newest(): Network {
    return defined(this.#networks.at(-1), "there is a first epoch");
  }

  network(epoch: number): Network {
    return defined(this.#networks[epoch], `epoch ${epoch}`);
  }

  host(name: string): RegisterHost {
    return defined(
      this.hosts.find((host) => host.name === name),
      name,
    );
  }

  membersOf({ writers }: Network): readonly RegisterHost[] {
    return writers.map(({ name }) => this.host(name));
  }

  async boot(): Promise<void> {
    for (const host of this.membersOf(this.newest)) {
      host.joined = 0;
      void host.boot(0);
    }
    await this.run(100);
  }

  run(ms: number): Promise<void> {
    return this.scheduler.run(this.nowMs + ms, () => true);
  }

  /** Begins the next epoch with these members. Each host enters it at a random time within `withinMs`. */
  begin(members: readonly RegisterHost[], withinMs: number, { isRefounded = false } = {}): void {
    const before = this.newest;
    const epoch = before.epoch + 1;
    const { configuration } = before;
    const { faults, consensus } =
      members.length === configuration.members.length
        ? configuration
        : dagGenesisSettings(members.length);
    const next = successorOf(before, {
      configuration: {
        ...configuration,
        epoch,
        faults,
        consensus,
        members: members.map((host) => host.member(epoch)),
      },
      at: {
        size: epoch,
        root: new Uint8Array(32),
        note: "",
        commit: { index: epoch, digest: "0".repeat(64) as Digest },
      },
      tsMs: Math.floor(startMs + this.nowMs),
    });
    if (!next.ok) throw new Error(next.error.detail);
    if (isRefounded)
      Object.assign(next.value.parent?.at ?? {}, { refounded: { timeMs: 1, signers: [] } });
    this.#networks.push(next.value);
    this.note(`epoch ${epoch}: ${members.map(({ name }) => name).join(" ")}`);
    for (const host of members) host.joined ??= epoch;
    for (const host of this.hosts.filter(({ joined }) => joined !== undefined))
      this.scheduler.after(this.random.below(withinMs), () => void host.advanceTo(epoch));
  }

  /** Former writers drop their registers once a quorum of their epoch has reported that it has everything. */
  removeTransferred(): void {
    for (const host of this.hosts) {
      const network = this.network(host.epoch);
      const members = this.membersOf(network);
      const reports = members.filter((member) => member.isCompleteIn(host.epoch)).length;
      if (!members.includes(host) && reports >= network.quorum) host.removeAll();
    }
  }

  /** A client that knows the first epoch and learns of later ones from the servers, or never if `isPinned`. */
  client(options: { readonly isPinned?: boolean; readonly name?: string } = {}): RegisterClient {
    const transport = this.clientTransport(options);
    return new RegisterClient({ way: transport, verifier: this.verifier, nowMs: () => this.nowMs });
  }

  clientTransport({ isPinned = false, name = "client" } = {}): RegisterTransport {
    let knownEpoch = this.firstKnownEpoch;
    const onEpoch = (epoch: number): void => {
      if (!isPinned) knownEpoch = Math.max(knownEpoch, epoch);
    };
    return this.createTransport(name, () => knownEpoch, onEpoch);
  }

  createTransport(
    name: string,
    knownEpoch: () => number,
    onEpoch: (epoch: number) => void,
  ): RegisterTransport {
    const network = (): Network => this.network(knownEpoch());
    return {
      get network(): Network {
        return network();
      },
      ask: (server, request, { signal }) => this.#roundTrip(name, { server, request, signal }),
      advance: async (server) => {
        await this.sleep(this.#delay());
        const before = knownEpoch();
        onEpoch(this.host(server.name).epoch);
        return knownEpoch() > before;
      },
      later: (ms, run) => this.scheduler.after(ms, run),
      nonce: () => toHex(Uint8Array.from({ length: 32 }, () => this.random.below(256))) as Digest,
      below: (n) => this.random.below(Math.max(1, n)),
    };
  }

  #delay(): number {
    const isSlow = this.random.chance(0.05);
    return 1 + this.random.below(this.delayMs * (isSlow ? 40 : 1));
  }

  /** Carries a request and its response. If either is lost, the promise stays pending until the caller aborts. */
  async #roundTrip(
    from: string,
    options: {
      readonly server: RegisterServerAddress;
      readonly request: Uint8Array;
      readonly signal: AbortSignal;
    },
  ): Promise<Uint8Array> {
    const { server, request, signal } = options;
    const aborted = new Promise<never>((_, reject) => {
      signal.addEventListener("abort", () => reject(new CodedError("ABORTED", "called off")));
    });
    aborted.catch(() => undefined);
    const isLost = (): boolean => this.random.below(1000) < this.lossPerThousand;
    const heldMs = (this.heldUntilMs.get(`${from} ${server.name}`) ?? 0) - this.nowMs;
    await this.sleep(Math.max(0, heldMs) + this.#delay());
    // A held request is dropped once its sender has given up, as with a connection that never opened.
    if (isLost() || (heldMs > 0 && signal.aborted)) return aborted;
    const response = await this.host(server.name)
      .respond(request)
      .catch((error: unknown) => {
        // A Byzantine server runs the same code on entries that it makes up.
        if (!this.host(server.name).isByzantine) this.onThrown(error);
        return undefined;
      });
    await this.sleep(this.#delay());
    if (response === undefined || isLost()) return aborted;
    if (response instanceof Uint8Array) {
      this.note(`${server.name} answers ${from}: ${response.length}`);
      return response;
    }
    const { refused: code } = response;
    throw Object.assign(new CodedError(code, code), code === "ECONNREFUSED" ? {} : { status: 409 });
  }
}
