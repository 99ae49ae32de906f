import { setImmediate } from "node:timers/promises";
import {
  type Author,
  type Digest,
  defined,
  fail,
  ok,
  type Result,
  toBase64,
} from "../../../core/base/index.ts";
import type { Network } from "../../../core/committee/index.ts";
import type { Verifier } from "../../../core/crypto/index.ts";
import { mayRegister } from "../../../core/mirror/index.ts";
import { decodeRequest, encodeReading, type RegisterRecord } from "../../../core/register/index.ts";
import type { LoadedKey } from "../../../io/files/index.ts";
import type { StateStore } from "../../../io/ports/index.ts";
import { sodiumSigner } from "../../../io/signatures/index.ts";
import {
  decodeRequests,
  encodeResponses,
  HttpRegisterTransport,
  RegisterClient,
} from "../../client/registers/index.ts";
import { EpochTrust } from "../../client/verify/index.ts";
import type { RegisterReport } from "../../shared/api/index.ts";
import type { Wait } from "../../shared/async/index.ts";
import { type Service, YieldingQueue } from "../../shared/async/index.ts";
import { loadRoleKeys } from "../committee/index.ts";
import type { Role } from "../loop/index.ts";
import {
  RegisterReplica,
  type RegisterTransferProgress,
  type RegisterWriterIdentity,
} from "../register-server/index.ts";
import type { StorageBackend } from "../store/index.ts";
import type { Log } from "../telemetry/index.ts";
import { enterWithStore, lacksOnlyCopy, stateOfStore } from "./enter-epoch.ts";
import { FollowedNames } from "./followed-names.ts";
import { StorePlace } from "./store-place.ts";

/** Most registers in one response. */
const listedMax = 1000;
/** Interval at which a former writer checks whether later writers have its registers, milliseconds. */
const removalCheckEveryMs = 5000;

/** What the registers need from the host in one epoch. */
interface RegisterDeps {
  readonly network: Network;
  /** The same group in the newest epoch that this host knows. */
  readonly newest: Network;
  readonly verifier: Verifier;
  readonly nodeKey: LoadedKey;
  readonly keysDirectory: string;
  readonly dataDirectory: string;
  readonly role: Pick<Role, "state">;
  readonly log: Log;
  readonly fatal: (error: unknown) => void;
}

interface Reserve {
  retryWhileFull(write: () => Promise<void>): Promise<void>;
}

/** The registers of a host, kept from the first epoch in which it is a writer until later writers have them. */
export class RegisterService implements Service {
  readonly #openState: StorageBackend["openState"];
  readonly #reserve: Reserve;
  readonly #lowPriority = new YieldingQueue();
  #deps: RegisterDeps | undefined;
  /** The first epoch in which this process was a writer. */
  #writerEpoch = Number.POSITIVE_INFINITY;
  #store: StateStore | undefined;
  #host: RegisterReplica | undefined;
  #transport: HttpRegisterTransport | undefined;
  #client: RegisterClient | undefined;
  #timer: NodeJS.Timeout | undefined;
  readonly #followedNames = new FollowedNames(
    async (name) => (await this.#currentClient.read(name)).record,
  );

  constructor(openState: StorageBackend["openState"], reserve: Reserve) {
    this.#reserve = reserve;
    this.#openState = openState;
  }

  /** For a writer: whether it has all registers of earlier epochs. Former writers drop theirs on its word. */
  get isComplete(): boolean {
    return this.#host?.isComplete ?? false;
  }

  /** For a writer: whether it cannot serve the registers, although it is not new. */
  get isMissingWrites(): boolean {
    return this.#host?.isMissingWrites ?? true;
  }

  /** Progress of the state transfer from earlier writers. */
  get progress(): RegisterTransferProgress | undefined {
    return this.#host?.progress;
  }

  /**
   * Enters an epoch, before the host signs anything in it. `self`: its index in the committee, if it is a writer.
   * `isIntact`: no data were lost.
   */
  async enter(
    deps: RegisterDeps,
    { self, isIntact }: { readonly self: Author | undefined; readonly isIntact: boolean },
  ): Promise<void> {
    const { network, newest, verifier, keysDirectory, nodeKey } = deps;
    // A group that split from another one has registers of its own.
    if (this.#deps !== undefined && this.#deps.network.group !== network.group) await this.#close();
    const hasAdvanced = this.#writerEpoch < network.epoch;
    if (self !== undefined) this.#writerEpoch = Math.min(this.#writerEpoch, network.epoch);
    this.#deps = deps;
    this.#transport = new HttpRegisterTransport(new EpochTrust({ network: newest, verifier }));
    this.#client = new RegisterClient({ way: this.#transport, verifier });
    const place = new StorePlace(network.group, deps);
    const isMember = network.writers.some((writer) => writer.nodeKey === nodeKey.publicKey);
    if (!isMember && !(await place.isUsed())) return;
    this.#host ??= await this.#open(deps, place.directory);
    // A replay of earlier epochs must not change the store.
    if (self === undefined && network.epoch < this.#host.enteredEpoch) return this.#close();
    const writer =
      self === undefined ? undefined : await loadWriterIdentity(network, self, keysDirectory);
    const store = defined(this.#store, "the store is open");
    const entry = {
      ...deps,
      place,
      store,
      replica: this.#host,
      writer,
      isMember,
      isIntact,
      hasAdvanced,
    };
    const state = await stateOfStore(entry);
    if (state === "lost" && isMember && (await lacksOnlyCopy(entry))) return this.#close();
    await enterWithStore(entry, state, (write) => this.#reserve.retryWhileFull(write));
  }

  async #open({ verifier, nodeKey }: RegisterDeps, directory: string): Promise<RegisterReplica> {
    const deps = (): RegisterDeps => defined(this.#deps, "the host is in an epoch");
    const store = await this.#openState(directory, { onFailure: (error) => deps().fatal(error) });
    this.#store = store;
    this.#timer = setInterval(() => this.#removeIfTransferred(), removalCheckEveryMs);
    this.#timer.unref();
    // Outgoing requests always use the transport of the current epoch.
    const transport = (): HttpRegisterTransport =>
      defined(this.#transport, "the host is in an epoch");
    return new RegisterReplica({
      store: withFatalErrors(store, this.#reserve, (error) => deps().fatal(error)),
      verifier,
      node: nodeKey.signer,
      transport: {
        get network(): Network {
          return transport().network;
        },
        ask: (server, request, options) => transport().ask(server, request, options),
        advance: (server) => transport().advance(server),
        later: (ms, run) => transport().later(ms, run),
        nonce: () => transport().nonce(),
        below: (n) => transport().below(n),
      },
      nowMs: () => performance.now(),
      runLowPriority: (work, client) => this.#lowPriority.run(work, client),
      mayWrite: (publisher, name) => {
        const { policy, tsMs } = deps().role.state;
        // Order time stands still while nothing is ordered, but grants must still expire.
        return mayRegister(policy, { publisher, name }, Math.max(tsMs, Date.now()));
      },
    });
  }

  /**
   * Drops the registers of a host that left the committee, once a quorum of the current writers has reported, through
   * the total order, that its state transfer is complete.
   */
  #removeIfTransferred(): void {
    const { role, network, nodeKey, log } = defined(this.#deps, "the host is in an epoch");
    const isMember = network.writers.some((writer) => writer.nodeKey === nodeKey.publicKey);
    const { transferred } = role.state.membership;
    if (isMember || transferred.size < network.quorum) return;
    void this.#host?.removeAll().catch((error: unknown) => {
      log.error({ reason: String(error) }, "cannot remove registers that later writers have");
    });
  }

  async #close(): Promise<void> {
    clearInterval(this.#timer);
    await this.#host?.stop();
    await this.#store?.close();
    this.#host = undefined;
    this.#store = undefined;
  }

  async stop(): Promise<void> {
    await this.#close();
  }

  // ── requests ──

  async respond(
    request: Uint8Array,
    wait: Wait & { readonly known?: Digest },
    client?: string,
  ): Promise<Result<Uint8Array>> {
    if (this.#host === undefined) {
      const decoded = decodeRequest(request);
      const { epoch } = defined(this.#deps, "the host is in an epoch").network;
      return decoded.ok && decoded.value.epoch < epoch
        ? fail("OTHER_EPOCH", `the network is in epoch ${epoch}`)
        : fail(
            "NOT_A_WRITER",
            "this host is not a writer of the network; send the request to a writer",
          );
    }
    return this.#host.respond(request, wait.ms === 0 ? undefined : wait, client);
  }

  async respondToBatch(requests: Uint8Array): Promise<Result<Uint8Array>> {
    const batch = decodeRequests(requests);
    if (!batch.ok) return batch;
    const responses = await this.#host?.respondToBatch(batch.value);
    if (responses === undefined) return this.respond(batch.value[0] ?? requests, { ms: 0 });
    return ok(
      encodeResponses(
        responses.map((response) =>
          response.ok
            ? response.value
            : { code: response.error.code, message: response.error.detail },
        ),
      ),
    );
  }

  get #currentClient(): RegisterClient {
    return defined(this.#client, "the host is in an epoch");
  }

  async read(name: string, nonce?: Digest): Promise<RegisterReport> {
    const { record, ...reading } = await this.#currentClient.read(
      name,
      nonce === undefined ? {} : { nonce },
    );
    return { ...toReport(name, record), reading: toBase64(encodeReading(reading)) };
  }

  /** Returns the height that a register holds. If that is above `servedHeight`, returns the previous one, if any. */
  heightOf(name: string, servedHeight: number): Promise<number | undefined> {
    return this.#followedNames.heightOf(name, servedHeight);
  }

  async list(prefix: string): Promise<readonly Omit<RegisterReport, "reading">[]> {
    const rows: Omit<RegisterReport, "reading">[] = [];
    for await (const record of this.#currentClient.list(prefix, { namesMax: 4 * listedMax })) {
      rows.push(toReport(record.name, record));
      // This host's own responses resolve without I/O, so yield to the event loop explicitly.
      if (rows.length % rowsPerYield === 0) await setImmediate();
      if (rows.length >= listedMax) break;
    }
    return rows;
  }
}

/** Rows of a listing that are built before yielding to the event loop. */
const rowsPerYield = 128;

async function loadWriterIdentity(
  { configuration }: Network,
  self: Author,
  keysDirectory: string,
): Promise<RegisterWriterIdentity> {
  const member = defined(configuration.members[self], "a writer is a member");
  const { cosign } = await loadRoleKeys(member, keysDirectory);
  return { author: self, signer: sodiumSigner(cosign) };
}

/** Wraps a store so that a failed read or write stops the host. Later responses could be wrong. A flush waits for disk space. */
function withFatalErrors(
  store: StateStore,
  reserve: Reserve,
  fatal: (error: unknown) => void,
): StateStore {
  const crash = (error: unknown): never => {
    fatal(error);
    throw error;
  };
  const guarded = <T>(work: () => T): T => {
    try {
      return work();
    } catch (error) {
      return crash(error);
    }
  };
  return {
    get: (key) => guarded(() => store.get(key)),
    range: (range) => store.range(range),
    keys: (range) => guarded(() => store.keys(range)),
    write: (...args) => guarded(() => store.write(...args)),
    drained: () => store.drained(),
    flushed: () => reserve.retryWhileFull(() => store.flushed()).catch(crash),
    frozen: () => store.frozen(),
    close: () => store.close(),
  };
}

function toReport(
  name: string,
  record: RegisterRecord | undefined,
): Omit<RegisterReport, "reading"> {
  const value = record?.value === undefined ? null : toBase64(record.value);
  return { name, value, n: record?.at.n ?? 0, by: record?.at.client };
}
