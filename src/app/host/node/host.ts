import { CodedError, defined } from "../../../core/base/index.ts";
import { signatureLibrary } from "../../../io/signatures/index.ts";
import { isAbandonedWrite } from "../../../io/storage/index.ts";
import { LocalHostFiles } from "../../client/verify/index.ts";
import type { HostStatus } from "../../shared/api/index.ts";
import { type Service, Supervisor } from "../../shared/async/index.ts";
import { ConfigError, splitsIn } from "../../shared/genesis/index.ts";
import { RoughtimeUdpServer } from "../committee/index.ts";
import { type Config, homeOf, isWildcardAddress, splitEndpoint } from "../config/index.ts";
import { FindingLog } from "../monitor/index.ts";
import { UploadService } from "../publishing/index.ts";
import { RepositoryGuard, RepositorySearch } from "../repository-guard/index.ts";
import { UploadLeases } from "../retention/index.ts";
import type { HostStore } from "../store/index.ts";
import { readHops } from "../store/index.ts";
import { CatchUp } from "../sync/index.ts";
import { openAdmin } from "./admin.ts";
import { type Epoch, openEpoch } from "./epoch.ts";
import { leaveEpoch, rememberSplit } from "./epoch-storage.ts";
import { type HostContext, openHostContext } from "./host-context.ts";
import { defaultPorts, type HostPorts } from "./host-ports.ts";
import type { EpochHost } from "./roles/roles.ts";
import { syncPorts } from "./roles/system-clock.ts";
import { terminateHost } from "./terminate.ts";
import { trafficService } from "./traffic.ts";

/** A running host. */
export interface RunningNode {
  readonly http: string;
  readonly admin: string;
  /** Returns the content of `status.json`. */
  status(): HostStatus;
  /**
   * Resolves with the reason when the host cannot continue: a storage error, a broken invariant, or a split that it
   * followed.
   */
  readonly failed: Promise<Error>;
  /** Stops the host and closes its files. Everything acknowledged is durable. */
  stop(): Promise<void>;
}

/**
 * Starts the host of a home directory. Throws CONFIG_*, LISTEN_FAILED, GENESIS_*, KEY_*, STORAGE_*, IDENTITY_IN_USE,
 * NOT_IN_GENESIS, ROLE_MISMATCH.
 */
export function startNode(directory: string): Promise<RunningNode> {
  return startNodeWithPorts(directory, defaultPorts);
}

/** Like {@link startNode}, with replacements for the {@link HostPorts}. */
export async function startNodeWithPorts(
  directory: string,
  ports: HostPorts,
): Promise<RunningNode> {
  const context = await openHostContext(directory, ports);
  try {
    return await new Host(context, ports).start();
  } catch (error) {
    throw explainListenError(error, context.config, homeOf(directory).configFile);
  }
}

/** A host across all its epochs: servers and disk stay open while the services behind them are replaced. */
class Host {
  readonly #context: HostContext;
  readonly #ports: HostPorts;
  readonly #services = new Supervisor();
  /** Accepts uploads while this host is a writer. An upload may stay open until a later epoch. */
  readonly #uploads: UploadService;
  readonly #repositorySearch = new RepositorySearch();
  readonly #catchUp: CatchUp;
  readonly failed: Promise<Error>;
  #reportFailure: (error: Error) => void = () => undefined;
  #epoch: Epoch | undefined;
  #store: HostStore | undefined;
  /** The epoch change in progress. */
  #advancing: Promise<void> | undefined;
  /** Whether the end of an epoch was reported and is not handled yet. */
  #isAdvanceDue = false;
  #isStopped = false;
  #isStoreClosed = false;
  /** The report of a failed commit of the state. */
  #terminating: Promise<void> | undefined;
  #localUrl: () => string = () => "";
  /**
   * The start of the current epoch's services. If that epoch turns out to be over, the host leaves it only after they
   * have started.
   */
  #starting: Promise<void> = Promise.resolve();

  constructor(context: HostContext, ports: HostPorts) {
    this.#context = context;
    this.#ports = ports;
    this.#uploads = new UploadService(context.verifier, () => {
      const { storage, role, writer } = this.#current;
      const { network, store, fetcher, intake } = storage;
      const { lists } = fetcher;
      return {
        network,
        blobs: store.blobs,
        intake,
        lists,
        takedowns: storage.takedowns,
        repositories: new RepositoryGuard({ ...storage, role, search: this.#repositorySearch }),
        budget: () => role.state,
        currentFiles: () => storage.content.fileLookup(role.state.trees),
        renewLease: (update) =>
          new UploadLeases(store.state, storage.archive).renew(update, Date.now()),
        writer: defined(writer, "only a writer accepts uploads"),
      };
    });
    this.#catchUp = new CatchUp({
      ports: syncPorts,
      verifier: context.verifier,
      log: context.log,
      seed: Math.floor(Math.random() * 2 ** 32),
      room: (need) => context.reserve.roomBytes(need),
      fatal: (error) => this.#fatal(error),
    });
    this.failed = new Promise((resolve) => {
      this.#reportFailure = resolve;
    });
  }

  get #current(): Epoch {
    if (this.#epoch === undefined) throw new CodedError("INTERNAL", "the host has not started");
    return this.#epoch;
  }

  async start(): Promise<RunningNode> {
    const { registers, neighbours, config, log } = this.#context;
    const { listen, proxies } = config.http;
    const current = () => this.#current.gateway;
    const observer = trafficService(this.#context, current);
    const gateway = serverService(() =>
      this.#ports.openGateway(current, splitEndpoint(listen), { proxies, observer }),
    );
    const admin = serverService(() => openAdmin(this.#context, () => this.#current));
    const urls = (): Pick<RunningNode, "http" | "admin"> => ({
      http: httpUrl(listen, gateway.port),
      admin: httpUrl(config.admin.listen, admin.port),
    });
    this.#localUrl = () =>
      httpUrl(
        listen.replace(/^0\.0\.0\.0:/, "127.0.0.1:").replace(/^\[::\]/, "[::1]"),
        gateway.port,
      );
    this.#services.add(
      { stop: () => this.#context.release() },
      observer,
      {
        start: async () => {
          this.#epoch = await this.#open();
        },
        stop: async () => {
          await this.#terminating;
          this.#isStoreClosed = true;
          await this.#store?.close();
        },
      },
      registers,
      this.#context.disk,
      gateway,
      // Responds to the clients that still wait, before the gateway closes.
      {
        stop: () => {
          if (this.#epoch !== undefined) leaveEpoch(this.#epoch.storage);
          this.#context.tickets.stop();
        },
      },
      admin,
      ...(config.time.listen === undefined
        ? []
        : [
            new RoughtimeUdpServer({
              nodeKey: this.#context.nodeKey,
              listen: splitEndpoint(config.time.listen),
            }),
          ]),
      this.#catchUp,
      { start: () => this.#startEpoch(), stop: () => this.#epoch?.supervisor.stop() },
      new FindingLog(
        log,
        async () => (await current().health.report({ isPrivate: true })).health.symptoms,
      ),
      {
        start: () => neighbours.start(offeredUrl(config.http, urls().http)),
        stop: () => neighbours.stop(),
      },
    );
    this.#starting = this.#services.start();
    await this.#starting;
    const { network, heads } = this.#current.storage;
    const { group, epoch } = network;
    log.info(
      {
        role: config.role,
        ...urls(),
        group,
        epoch,
        height: heads.servedHeight,
        signatures: signatureLibrary,
      },
      "host started",
    );
    const { failed } = this;
    return {
      ...urls(),
      status: () => this.#current.gateway.status(),
      failed,
      stop: () => this.stop(),
    };
  }

  #open(): Promise<Epoch> {
    const host: EpochHost = {
      ...this.#context,
      uploads: this.#uploads,
      repositorySearch: this.#repositorySearch,
      catchUp: this.#catchUp,
      fatal: (error) => this.#fatal(error),
      advanceEpoch: () => this.#advance(),
    };
    return openEpoch(host, this.#ports, {
      previous: this.#store,
      onStore: (store) => {
        this.#store = store;
      },
      onStateFailure: (error) => this.#onStateFailure(error),
    });
  }

  /** Starts the services of the current epoch. */
  async #startEpoch(): Promise<void> {
    const epoch = this.#current;
    await epoch.supervisor.start();
    for (const split of splitsIn(this.#context.genesisText)) rememberSplit(epoch.storage, split);
    await this.#informCommands(epoch.storage);
  }

  /** Commands in this home must find the current writers, even if all those of the genesis are gone. */
  async #informCommands({ store }: Epoch["storage"]): Promise<void> {
    const { home, genesis, log } = this.#context;
    const hops = [...readHops(store.state, genesis, genesis.epoch)];
    await new LocalHostFiles(home.directory, genesis.group)
      .write(hops, this.#localUrl())
      .catch((error: unknown) =>
        log.info({ reason: String(error) }, "cannot record the committee for commands"),
      );
  }

  /** A stop never causes such a failure, so it counts at any time. */
  #onStateFailure(error: unknown): void {
    const store = this.#epoch?.storage.store;
    if (store === undefined || this.#isStoreClosed) return this.#fail(error);
    this.#terminating ??= terminateHost(error, { store, fatal: () => this.#fail(error) });
  }

  #fatal(error: unknown): void {
    // The stop itself causes these errors: it cancels writes that wait for space, and closes the store under late work.
    if (this.#isStoreClosed || (this.#isStopped && isAbandonedWrite(error)))
      this.#context.log.debug({ reason: String(error) }, "the stop has cancelled some work");
    else this.#fail(error);
  }

  #fail(error: unknown): void {
    this.#context.log.error({ reason: String(error) }, "the host cannot continue");
    this.#reportFailure(error instanceof Error ? error : new CodedError("INTERNAL", String(error)));
  }

  /** Leaves an epoch that is over. */
  #advance(): void {
    this.#isAdvanceDue = true;
    this.#advancing ??= this.#advanceWhileDue().finally(() => {
      this.#advancing = undefined;
    });
  }

  async #advanceWhileDue(): Promise<void> {
    try {
      while (this.#isAdvanceDue) {
        // The code that reported the end may still be running.
        await Promise.all([this.#starting, new Promise(setImmediate)]);
        this.#isAdvanceDue = false;
        if (this.#isStopped) return;
        await this.#changeEpoch();
      }
    } catch (error) {
      this.#fatal(error);
    }
  }

  async #changeEpoch(): Promise<void> {
    const previous = this.#current;
    await previous.supervisor.stop();
    const unordered = previous.writer?.outstanding ?? [];
    // If this host left the epoch before its end, submissions may be ordered without its knowledge. Submitting them
    // again could order them twice.
    const sawEpochEnd = previous.role.state.membership.next !== undefined;
    this.#epoch = await this.#open();
    const { storage, writer } = this.#current;
    const resubmitted = sawEpochEnd && writer !== undefined ? unordered : [];
    this.#context.tickets.stop(new Set(resubmitted.map(({ ticket }) => ticket)));
    if (this.#isStopped) return;
    // The gateway already takes new submissions, and none may overtake these.
    writer?.resubmit(resubmitted);
    this.#starting = this.#startEpoch();
    await this.#starting;
    const role = writer === undefined ? "follower" : "writer";
    this.#context.log.info(
      { epoch: storage.network.epoch, role },
      "the host continues in this epoch",
    );
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    await this.#context.reserve.stop();
    await this.#advancing;
    await this.#services.stop();
  }
}

/** A server that opens when the host starts. */
function serverService(
  open: () => ReturnType<typeof openAdmin>,
): Service & { readonly port: number } {
  let opened: Awaited<ReturnType<typeof openAdmin>> | undefined;
  return {
    get port(): number {
      return opened?.port ?? 0;
    },
    start: async () => {
      opened = await open();
    },
    stop: () => opened?.server.close(),
  };
}

/**
 * Turns a failure to listen into an error that names the configuration: the address is wrong, or another program uses
 * the port.
 */
function explainListenError(error: unknown, config: Config, configFile: string): unknown {
  const { syscall, port } = error as { syscall?: unknown; port?: unknown };
  if (!(error instanceof Error) || !["listen", "bind", "getaddrinfo"].includes(String(syscall)))
    return error;
  const { http, net, admin, time } = config;
  const section = Object.entries({ http, net, admin, time }).find(
    ([, { listen }]) => listen !== undefined && splitEndpoint(listen).port === port,
  );
  const where = section === undefined ? "the listen addresses" : `[${section[0]}] listen`;
  return new ConfigError(
    "LISTEN_FAILED",
    `cannot listen (${error.message}); check ${where} in ${configFile}, and whether another program, or another host, uses the port`,
  );
}

/**
 * URL at which others reach this host; `undefined` if it listens on all addresses and no external URL is configured.
 */
function offeredUrl({ listen, external }: Config["http"], listenUrl: string): string | undefined {
  if (external !== undefined) return external.replace(/\/+$/, "");
  return isWildcardAddress(splitEndpoint(listen).host) ? undefined : listenUrl;
}

function httpUrl(endpoint: string, port: number): string {
  const { host } = splitEndpoint(endpoint);
  return `http://${host.includes(":") ? `[${host}]` : host}:${port}`;
}
