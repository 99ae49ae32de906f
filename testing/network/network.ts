import { rmSync } from "node:fs";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { loadGenesis } from "../../src/app/host/config/index.ts";
import { defaultPorts, type HostPorts, startNodeWithPorts } from "../../src/app/host/node/index.ts";
import { createTestnet, type Testnet, type TestnetHost } from "../../src/app/host/setup/index.ts";
import type { LoadedTrust } from "../../src/app/shared/genesis/index.ts";
import { type Author, CodedError } from "../../src/core/base/index.ts";
import { Ed25519Verifier } from "../../src/core/crypto/index.ts";
import { byzantinePorts } from "../faults/index.ts";
import { FaultyLinks, type WireFault } from "./wires.ts";

/**
 * The Byzantine behaviour of a host. `corrupt`: it alters files, batches and messages that it serves. `stale`: it
 * serves an older state as the newest. `withhold`: it denies having half of all files, and sends its blocks to one
 * writer only. `equivocate`: it gives conflicting data to different clients and writers. `forget`: as a writer, it
 * withholds registers from new writers. `reopen`: as the first of four writers that run PBFT, it sends one of the
 * others a second new-view message for each view. `drip`: it offers all content, and sends it one byte at a time.
 */
export type HostFault =
  "corrupt" | "stale" | "withhold" | "equivocate" | "forget" | "reopen" | "drip";

/** What a test network consists of. */
export interface TestNetworkOptions {
  /** Number of writers, `w0`, `w1`, …; fewer than a third of them may be Byzantine or fail. Default: 4. */
  readonly writers?: number;
  /** Number of readers, `r0`, `r1`, …. Default: 1. */
  readonly readers?: number;
  /** Consensus algorithm: `dag` (default), `pbft` or `collector`. */
  readonly consensus?: string;
  /** Protocol version of the first epoch. Default: the newest. */
  readonly protocol?: number;
  /** Byzantine hosts, by name. */
  readonly liars?: Readonly<Record<string, HostFault>>;
  /** Which of their events the hosts print to standard error. Default: `silent`. */
  readonly logLevel?: "debug" | "info" | "warn" | "error" | "silent";
}

/** A host of a test network. */
export interface TestHost {
  readonly name: string;
  readonly role: "writer" | "reader";
  /** The URL at which it serves HTTP, whether it is running or not. */
  readonly url: string;
  /** Its home directory: configuration, keys and data. */
  readonly home: string;
  readonly isRunning: boolean;
  /** Starts the host again with the data that it had. */
  start(): Promise<void>;
  /** Stops the host gracefully: it finishes its work, and closes its files. */
  stop(): Promise<void>;
  /**
   * Stops the host abruptly: requests are aborted, and messages to other writers are lost. Its files are closed
   * properly, because the process keeps running. To test the effect of `kill -9` on the disk, run the host in its own
   * process.
   */
  kill(): Promise<void>;
}

/** A network of hosts in this process, on free ports of the loopback address. */
export interface TestNetwork extends AsyncDisposable {
  /** What clients verify against. */
  readonly trust: LoadedTrust;
  readonly genesisFile: string;
  /** Key files of a publisher for all trees, and of the administrator. */
  readonly publisherKey: string;
  readonly administratorKey: string;
  readonly hosts: readonly TestHost[];
  /** URLs of all writers, and of all hosts. */
  readonly writers: readonly string[];
  readonly servers: readonly string[];
  /** Returns the host with this name. Throws USAGE. */
  host(name: string): TestHost;
  /** Delays or cuts the link between two writers, in both directions; without `fault`, the link works again. */
  wire(first: string, second: string, fault?: WireFault): void;
  /** Stops all hosts and removes their files. */
  close(): Promise<void>;
}

/** Starts a network. Resolves once all its hosts serve requests. */
export async function startTestNetwork(options: TestNetworkOptions = {}): Promise<TestNetwork> {
  const { writers = 4, readers = 1, consensus, liars = {}, logLevel = "silent" } = options;
  const directory = await mkdtemp(join(tmpdir(), "smalti-test-"));
  // A test that fails to close the network must leave no files either.
  const remove = (): void => rmSync(directory, { recursive: true, force: true });
  process.once("exit", remove);
  const cleanUp = async (): Promise<void> => {
    await rm(directory, { recursive: true, force: true });
    process.off("exit", remove);
  };
  try {
    const testnet = await createTestnet({
      directory,
      writers,
      readers,
      logLevel,
      liars: new Map(Object.entries(liars)),
      // All hosts run this release, so features that need it can be enabled.
      embargoes: true,
      jointKeys: true,
      ...(options.protocol === undefined ? {} : { protocol: options.protocol }),
      ...(consensus === undefined ? {} : { consensus }),
    });
    const trust = {
      network: await loadGenesis(testnet.genesisFile),
      verifier: new Ed25519Verifier(),
    };
    const network = new Network(testnet, trust, cleanUp);
    await network.start(liars);
    return network;
  } catch (error) {
    await cleanUp();
    throw error;
  }
}

class Network implements TestNetwork {
  readonly trust: LoadedTrust;
  readonly hosts: readonly Host[];
  readonly #testnet: Testnet;
  readonly #cleanUp: () => Promise<void>;

  constructor(testnet: Testnet, trust: LoadedTrust, cleanUp: () => Promise<void>) {
    this.#testnet = testnet;
    this.trust = trust;
    this.#cleanUp = cleanUp;
    this.hosts = testnet.hosts.map((host) => new Host(host));
  }

  get genesisFile(): string {
    return this.#testnet.genesisFile;
  }

  get publisherKey(): string {
    return this.#testnet.publisherKey;
  }

  get administratorKey(): string {
    return this.#testnet.administratorKey;
  }

  get servers(): readonly string[] {
    return this.hosts.map(({ url }) => url);
  }

  get writers(): readonly string[] {
    return this.hosts.filter(({ role }) => role === "writer").map(({ url }) => url);
  }

  async start(liars: Readonly<Record<string, HostFault>>): Promise<void> {
    const started = await Promise.allSettled(
      this.hosts.map(async (host) => {
        const fault = liars[host.name];
        if (fault !== undefined) host.ports = await byzantinePorts(fault, host.home);
        await host.start();
      }),
    );
    const failed = started.find((result) => result.status === "rejected");
    if (failed === undefined) return;
    await this.close();
    throw failed.reason;
  }

  host(name: string): Host {
    const host = this.hosts.find((candidate) => candidate.name === name);
    if (host !== undefined) return host;
    const names = this.hosts.map((candidate) => candidate.name).join(", ");
    throw new CodedError("USAGE", `there is no host ${name}; the hosts are ${names}`);
  }

  wire(first: string, second: string, fault?: WireFault): void {
    const [hostA, hostB] = [this.host(first), this.host(second)];
    hostA.wires.set(this.#authorOf(hostB), fault);
    hostB.wires.set(this.#authorOf(hostA), fault);
  }

  #authorOf({ name }: TestHost): Author {
    const writer = this.trust.network.writers.find((candidate) => candidate.name === name);
    if (writer !== undefined) return writer.index;
    throw new CodedError("USAGE", `${name} is not a writer: only writers have links to each other`);
  }

  async close(): Promise<void> {
    await Promise.all(this.hosts.map((host) => host.stop()));
    await this.#cleanUp();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }
}

class Host implements TestHost {
  readonly name: string;
  readonly role: "writer" | "reader";
  readonly url: string;
  readonly home: string;
  /** The ports through which the host opens connections: Byzantine ones if it has a fault. */
  ports: HostPorts = defaultPorts;
  wires = new FaultyLinks();
  #running: Promise<Awaited<ReturnType<typeof startNodeWithPorts>>> | undefined;
  /** Closes the client connections of the running host. */
  #closeConnections: () => void = () => undefined;

  constructor({ name, role, http, home }: TestnetHost) {
    this.name = name;
    this.role = role;
    this.url = http;
    this.home = home;
  }

  get isRunning(): boolean {
    return this.#running !== undefined;
  }

  async start(): Promise<void> {
    this.wires.isDead = false;
    const { ports } = this;
    this.#running ??= startNodeWithPorts(this.home, {
      ...ports,
      openLinks: this.wires.wrap(ports.openLinks),
      openGateway: async (...options) => {
        const gateway = await ports.openGateway(...options);
        this.#closeConnections = () => gateway.server.server.closeAllConnections();
        return gateway;
      },
    });
    try {
      await this.#running;
    } catch (error) {
      this.#running = undefined;
      throw error;
    }
  }

  async stop(): Promise<void> {
    const running = this.#running;
    this.#running = undefined;
    await (await running?.catch(() => undefined))?.stop();
  }

  async kill(): Promise<void> {
    this.wires.isDead = true;
    this.#closeConnections();
    await this.stop();
  }
}
