import type { LoopClock } from "../../src/app/host/loop/index.ts";
import { Archive, type CertifiedHead, type HostStore } from "../../src/app/host/store/index.ts";
import {
  CatchUp,
  CommitGate,
  type Contact,
  HopGate,
  type SourceSettings,
  type SyncPorts,
} from "../../src/app/host/sync/index.ts";
import type { Log } from "../../src/app/host/telemetry/index.ts";
import { Prng, type PublicKey } from "../../src/core/base/index.ts";
import { PlumtreeBroadcast } from "../../src/core/broadcast/index.ts";
import type { Network } from "../../src/core/committee/index.ts";
import { leaseOf, type Verifier } from "../../src/core/crypto/index.ts";
import {
  FollowerHost,
  type FollowerInput,
  type HostEffect,
  type WriterHost,
} from "../../src/core/replica/index.ts";
import type { HttpServer, SimHttp } from "../kernel/http.ts";
import { SimGateway } from "./sim-gateway.ts";

const ignore = (): undefined => undefined;
export const silentLog: Log = { debug: ignore, info: ignore, warn: ignore, error: ignore };

/** A simulated process, for as long as it runs. */
export interface SimProcess {
  readonly id: string;
  readonly nodeKey: PublicKey;
  readonly http: SimHttp;
  readonly clock: LoopClock;
  readonly verifier: Verifier;
  readonly seed: number;
  /** The newest checkpoint that the host knows to be certified. */
  readonly head: () => CertifiedHead | undefined;
  /** Alters the responses of a dishonest host. */
  readonly wrapServer?: (honest: HttpServer) => HttpServer;
  /** Resolves once the process is not paused. */
  readonly whenAwake?: () => Promise<void>;
  /** Whether the host ignores all signs that it lags. It must get current nevertheless. */
  readonly ignoresHints?: boolean;
  readonly onContact?: (contact: Contact) => void;
  /** A record could not be read for a response. */
  readonly onUnreadable: (error: unknown) => void;
  readonly fatal: (error: unknown) => void;
}

/** An open epoch of a simulated host. */
export interface SimEpoch
  extends Partial<Pick<SourceSettings, "configured" | "neighbours" | "lastKnown">> {
  readonly network: Network;
  readonly newest?: Network;
  readonly store: HostStore;
  readonly machine: WriterHost | FollowerHost;
  readonly push: (input: FollowerInput) => void;
  readonly isWriter: boolean;
  readonly isHalted?: boolean;
  readonly replayMax?: number;
  readonly keepsHistory?: boolean;
  readonly advanceEpoch?: () => void;
}

/**
 * Catching up in one simulated process: the shipped loop, its driver and its gates, and the routes that serve others. It
 * knows only the addresses that a real host knows.
 */
export class SimSync {
  readonly ports: SyncPorts;
  readonly catchUp: CatchUp;
  readonly #process: SimProcess;
  readonly #gateway: SimGateway;
  #open: { readonly commits: CommitGate; readonly hops: HopGate } | undefined;

  constructor(process: SimProcess) {
    const { id, http, clock, verifier, seed, fatal, whenAwake, wrapServer } = process;
    this.#process = process;
    const call = http.clientOf(id);
    this.ports = { clock, call: (...args) => call(...args).finally(whenAwake) };
    // A simulated disk has no size.
    const room = (): number => Number.POSITIVE_INFINITY;
    const { ports } = this;
    this.catchUp = new CatchUp({ ports, verifier, log: silentLog, seed, room, fatal });
    this.#gateway = new SimGateway(process);
    const server: HttpServer = (request) => this.#gateway.respond(request);
    http.listen(id, wrapServer?.(server) ?? server);
  }

  get verifier(): Verifier {
    return this.#process.verifier;
  }

  /** The gate of the open epoch for hops. */
  get hops(): HopGate | undefined {
    return this.#open?.hops;
  }

  enter(epoch: SimEpoch): void {
    const { network, newest = network, store, machine, push, advanceEpoch = ignore } = epoch;
    const { head, verifier, onContact = ignore } = this.#process;
    const heads = headsOf(head, network);
    const commits = new CommitGate({ network, newest, heads, machine, push });
    const { ports } = this;
    const hops = new HopGate({
      newest,
      verifier,
      heads,
      store,
      ports,
      log: silentLog,
      advanceEpoch,
    });
    this.#open = { commits, hops };
    this.#gateway.enter({
      network,
      store,
      heads,
      hops,
      archive: new Archive(store.state, network),
    });
    const sources = this.#sourcesOf(epoch);
    const role = {
      commits,
      isHalted: epoch.isHalted === true,
      onContact: (_: string, contact: Contact) => onContact(contact),
      ...(machine instanceof FollowerHost ? { polling: this.#polling(newest, sources) } : {}),
    };
    const { replayMax = 2000, keepsHistory = true } = epoch;
    const settings = { replayMax, wantsHistory: () => keepsHistory, advanceEpoch };
    this.catchUp.enter({ network, newest, store, hops, role, sources, ...settings });
  }

  #sourcesOf(epoch: SimEpoch): SourceSettings {
    const { isWriter, configured = [], lastKnown = [], neighbours = () => [] } = epoch;
    const { nodeKey } = this.#process;
    const isTrusted = (): boolean => true;
    return {
      nodeKey,
      isWriter,
      configured,
      lastKnown,
      neighbours,
      ssrfGuard: undefined,
      isTrusted,
    };
  }

  #polling(
    { writers, faults }: Network,
    { nodeKey, isWriter, configured, neighbours }: SourceSettings,
  ) {
    const others = writers.filter((one) => one.nodeKey !== nodeKey).map(({ http }) => http);
    const broadcast = new PlumtreeBroadcast({
      bootstrapPeers:
        isWriter || configured.length === 0 ? [...new Set([...configured, ...others])] : configured,
      neighbours,
      random: new Prng(this.#process.seed),
      followedMax: faults.f + 1,
    });
    return { broadcast, followerName: undefined, isReady: true, onWithheld: ignore };
  }

  /** Takes every effect of the host, after the host has performed it. */
  onEffect(effect: HostEffect): void {
    if (effect.type === "commits-processed") this.#open?.commits.onProcessed(effect);
    else if (effect.type === "lag") this.hint();
    else if (effect.type === "certificate" || effect.type === "certified") this.#gateway.notify();
  }

  hint(): void {
    if (this.#process.ignoresHints !== true) this.catchUp.hint();
  }

  /** Leaves the open epoch. Resolves once its store is no longer in use. */
  leave(): Promise<void> {
    this.#open?.commits.stop();
    this.#open?.hops.stop();
    this.#open = undefined;
    this.#gateway.leave();
    return this.catchUp.leave();
  }

  /** Ends the process. */
  stop(): void {
    void this.leave();
    void this.catchUp.stop();
    this.#process.http.close(this.#process.id);
  }
}

function headsOf(head: SimProcess["head"], { quorum }: Network) {
  let leased: { readonly note: string; readonly leaseS: number } = { note: "", leaseS: 0 };
  return {
    get newest(): CertifiedHead | undefined {
      return head();
    },
    get leaseS(): number {
      const note = head()?.note;
      if (note === undefined) return 0;
      if (note !== leased.note) leased = { note, leaseS: leaseOf(note, quorum) };
      return leased.leaseS;
    },
  };
}
