import { CodedError, defined } from "../../../core/base/index.ts";
import type { Submission } from "../../../core/consensus/index.ts";
import { signatureLibrary } from "../../../io/signatures/index.ts";
import { type Service, Supervisor } from "../../shared/async/index.ts";
import { ConfigError, splitsIn } from "../../shared/genesis/index.ts";
import { TimePort } from "../committee/index.ts";
import { type Config, homeOf, isAnyAddress, splitEndpoint } from "../config/index.ts";
import type { HostStatus } from "../gateway/index.ts";
import { Desk } from "../publishing/index.ts";
import type { HostStore } from "../store/index.ts";
import { openAdmin } from "./admin.ts";
import { type Base, openBase } from "./base.ts";
import { type Epoch, openEpoch } from "./epoch.ts";
import { leave, rememberSplit } from "./here.ts";
import { type Outside, outside } from "./outside.ts";
import type { EpochHost } from "./roles.ts";

/** A running host. */
export interface RunningNode {
  readonly http: string;
  readonly admin: string;
  /** Returns what `status.json` says. */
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
  return startNodeWithin(directory, outside);
}

/** Does the same, with replacements for what {@link Outside} names. */
export async function startNodeWithin(directory: string, around: Outside): Promise<RunningNode> {
  const base = await openBase(directory, around);
  try {
    return await new Host(base, around).start();
  } catch (error) {
    throw listenErrorOf(error, base.config, homeOf(directory).configFile);
  }
}

/** A host over all its epochs: servers and disk stay open while the parts behind them are replaced. */
class Host {
  readonly #base: Base;
  readonly #around: Outside;
  readonly #services = new Supervisor();
  /** Takes updates from publishers while this host is a writer. An update may stay open until a later epoch. */
  readonly #desk: Desk;
  readonly failed: Promise<Error>;
  #report: (error: Error) => void = () => undefined;
  #epoch: Epoch | undefined;
  #store: HostStore | undefined;
  /** The change of epochs in progress. */
  #moving: Promise<void> | undefined;
  /** Whether an end was reported that is not handled yet. */
  #isMoveDue = false;
  #isStopped = false;
  /**
   * The start of the parts for the present epoch. If that epoch turns out to be over, the host leaves it only after the
   * start.
   */
  #beginning: Promise<void> = Promise.resolve();

  constructor(base: Base, around: Outside) {
    this.#base = base;
    this.#around = around;
    this.#desk = new Desk(base.verifier, () => {
      const { storage, writer } = this.#now;
      const { network, store, fetcher, intake } = storage;
      const { lists } = fetcher;
      return {
        network,
        blobs: store.blobs,
        intake,
        lists,
        writer: defined(writer, "a writer has a desk"),
      };
    });
    this.failed = new Promise((resolve) => {
      this.#report = resolve;
    });
  }

  get #now(): Epoch {
    if (this.#epoch === undefined) throw new CodedError("INTERNAL", "the host has not started");
    return this.#epoch;
  }

  async start(): Promise<RunningNode> {
    const { registers, neighbours, config, log } = this.#base;
    const { listen, proxies } = config.http;
    const gateway = serverOf(() =>
      this.#around.openGateway(() => this.#now.served, splitEndpoint(listen), proxies),
    );
    const admin = serverOf(() => openAdmin(this.#base, () => this.#now));
    const urls = (): Pick<RunningNode, "http" | "admin"> => ({
      http: urlOf(listen, gateway.port),
      admin: urlOf(config.admin.listen, admin.port),
    });
    this.#services.add(
      { stop: () => this.#base.release() },
      {
        start: async () => {
          this.#epoch = await this.#open();
        },
        stop: () => this.#store?.close(),
      },
      registers,
      gateway,
      // Answers the clients that still wait, before the gateway closes.
      {
        stop: () => {
          if (this.#epoch !== undefined) leave(this.#epoch.storage);
          this.#base.tickets.stop();
        },
      },
      admin,
      ...(config.time.listen === undefined
        ? []
        : [new TimePort({ nodeKey: this.#base.nodeKey, at: splitEndpoint(config.time.listen) })]),
      { start: () => this.#begin([]), stop: () => this.#epoch?.running.stop() },
      {
        start: () => neighbours.start(offeredUrl(config.http, urls().http)),
        stop: () => neighbours.stop(),
      },
    );
    this.#beginning = this.#services.start();
    await this.#beginning;
    const { network, heads } = this.#now.storage;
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
    return { ...urls(), status: () => this.#now.served.status(), failed, stop: () => this.stop() };
  }

  #open(): Promise<Epoch> {
    const host: EpochHost = {
      ...this.#base,
      desk: this.#desk,
      fatal: (error) => this.#fatal(error),
      moveOn: () => this.#moveOn(),
    };
    return openEpoch(host, this.#around, {
      before: this.#store,
      onStore: (store) => {
        this.#store = store;
      },
    });
  }

  /** Starts the parts for the present epoch. `left`: submissions that the epoch before did not order. */
  async #begin(left: readonly Submission[]): Promise<void> {
    const epoch = this.#now;
    await epoch.running.start();
    epoch.writer?.resubmit(left);
    for (const split of splitsIn(this.#base.genesisText)) rememberSplit(epoch.storage, split);
  }

  #fatal(error: unknown): void {
    this.#base.log.error({ reason: String(error) }, "the host cannot continue");
    this.#report(error instanceof Error ? error : new CodedError("INTERNAL", String(error)));
  }

  /** Leaves an epoch that is over. */
  #moveOn(): void {
    this.#isMoveDue = true;
    this.#moving ??= this.#move().finally(() => {
      this.#moving = undefined;
    });
  }

  async #move(): Promise<void> {
    try {
      while (this.#isMoveDue) {
        // The code that reported the end may still be at work.
        await Promise.all([this.#beginning, new Promise(setImmediate)]);
        this.#isMoveDue = false;
        if (this.#isStopped) return;
        await this.#moveOnce();
      }
    } catch (error) {
      this.#fatal(error);
    }
  }

  async #moveOnce(): Promise<void> {
    const before = this.#now;
    await before.running.stop();
    const left = before.writer?.outstanding ?? [];
    // If this host left the epoch before its end, submissions may be ordered without its knowledge. Submitting them
    // again could order them twice.
    const isWhole = before.role.state.membership.next !== undefined;
    this.#epoch = await this.#open();
    const { storage, writer } = this.#now;
    const kept = isWhole && writer !== undefined ? left : [];
    this.#base.tickets.stop(new Set(kept.map(({ ticket }) => ticket)));
    if (this.#isStopped) return;
    this.#beginning = this.#begin(kept);
    await this.#beginning;
    const role = writer === undefined ? "follower" : "writer";
    this.#base.log.info({ epoch: storage.network.epoch, role }, "the host continues in this epoch");
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    await this.#moving;
    await this.#services.stop();
  }
}

/** A server that opens when the host starts. */
function serverOf(open: () => ReturnType<typeof openAdmin>): Service & { readonly port: number } {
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
 * Turns a failure to listen into an error that names the config: the address is wrong, or another program uses the
 * port.
 */
function listenErrorOf(error: unknown, config: Config, configFile: string): unknown {
  const { syscall, port } = error as { syscall?: unknown; port?: unknown };
  if (!(error instanceof Error) || !["listen", "bind", "getaddrinfo"].includes(String(syscall)))
    return error;
  const { http, net, admin, time } = config;
  const at = Object.entries({ http, net, admin, time }).find(
    ([, { listen }]) => listen !== undefined && splitEndpoint(listen).port === port,
  );
  const where = at === undefined ? "the listen addresses" : `[${at[0]}] listen`;
  return new ConfigError(
    "LISTEN_FAILED",
    `cannot listen (${error.message}); check ${where} in ${configFile}, and whether another program, or another host, uses the port`,
  );
}

/**
 * URL at which others reach this host; `undefined` if it listens on all addresses and the settings name no external
 * URL.
 */
function offeredUrl({ listen, external }: Config["http"], listens: string): string | undefined {
  if (external !== undefined) return external.replace(/\/+$/, "");
  return isAnyAddress(splitEndpoint(listen).host) ? undefined : listens;
}

function urlOf(endpoint: string, port: number): string {
  const { host } = splitEndpoint(endpoint);
  return `http://${host.includes(":") ? `[${host}]` : host}:${port}`;
}
