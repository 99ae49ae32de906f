import { type Fault, limits, ok, type Result } from "../../../core/base/index.ts";
import { bytes, list, read } from "../../../core/codec/index.ts";
import type { Network } from "../../../core/committee/index.ts";
import type { Verifier } from "../../../core/crypto/index.ts";
import { isAliveAfter, verifyHop } from "../../../core/proof/index.ts";
import { fetchHops, type VerifiedHop } from "../../client/verify/index.ts";
import { call, checkpointEndpoint } from "../../shared/api/index.ts";
import { RecentActions } from "../../shared/async/index.ts";
import type { SsrfGuard } from "../../shared/http/index.ts";
import { type HostStore, isRefoundingRefused, storeHop } from "../store/index.ts";
import type { Heads } from "../sync/index.ts";
import type { Log } from "../telemetry/index.ts";
import { refoundingFault } from "./hops.ts";

/** A host's claim to be in a later epoch is checked once in this time, milliseconds, for at most this many hosts. */
const claimEveryMs = 10_000;
const claimsMax = 64;
/** How long writers that were declared lost have to prove the opposite, milliseconds. */
const lostTimeoutMs = 2000;

interface DiscoveryDeps {
  readonly newest: Network;
  readonly verifier: Verifier;
  readonly heads: Heads;
  readonly store: Pick<HostStore, "state" | "awaitsSplit">;
  readonly log: Log;
  readonly advanceEpoch: () => void;
}

/**
 * Learns of later epochs, in either role. Every hop (epoch-change proof) from outside passes {@link adopt}, which only
 * extends the chain that this host has verified.
 */
export class EpochDiscovery {
  readonly #deps: DiscoveryDeps;
  readonly #stop = new AbortController();
  #newest: Network;
  /** Servers with an open request, one each. Bound: the writers, the sources, and the recent claims. */
  readonly #fetching = new Set<string>();
  /** Unknown hosts may claim anything, as often as they like. */
  readonly #recentClaims = new RecentActions(claimEveryMs, claimsMax);
  /** Epoch → the running query of its writers. Anybody can repeat a document. Bound: the epochs with a refounding. */
  readonly #queries = new Map<number, Promise<readonly (readonly string[])[]>>();

  constructor(deps: DiscoveryDeps) {
    this.#deps = deps;
    this.#newest = deps.newest;
  }

  /** Cancels all requests, and stores no more hops. */
  stop(): void {
    this.#stop.abort();
  }

  /** The network in the newest epoch that this host knows. */
  get newest(): Network {
    return this.#newest;
  }

  /** Checks a host's claim to be in a later epoch. All writers that this host knows may have been replaced. */
  async onClaim(url: string, epoch: number, ssrfGuard: SsrfGuard): Promise<void> {
    if (epoch > this.#newest.epoch && this.#recentClaims.begin(url) === "new")
      await this.fetchFrom(url, ssrfGuard);
  }

  /** Takes the hops that another host has sent, as far as they verify. Error codes: MALFORMED_*, NOT_CANONICAL. */
  async onPush(body: Uint8Array): Promise<Result<{ readonly epoch: number }>> {
    const { verifier, advanceEpoch } = this.#deps;
    const wires = read(body, list(bytes(limits.hopBytesMax), limits.hopsAtOnce), "hops");
    if (!wires.ok) return wires;
    const hops: VerifiedHop[] = [];
    for (const wire of wires.value) {
      const from = hops.at(-1)?.to ?? this.#newest;
      const to = verifyHop({ network: from, verifier }, wire);
      if (!to.ok) break;
      hops.push({ from, to: to.value, wire });
    }
    if ((await this.adopt(hops)).isExtended) setImmediate(advanceEpoch);
    return ok({ epoch: this.#newest.epoch });
  }

  /** Fetches hops from a host, and reopens the epoch if they lead further. */
  async fetchFrom(server: string, ssrfGuard?: SsrfGuard): Promise<void> {
    if (this.#fetching.has(server)) return;
    this.#fetching.add(server);
    await this.#fetchFrom(server, ssrfGuard).finally(() => this.#fetching.delete(server));
  }

  async #fetchFrom(server: string, ssrfGuard: SsrfGuard | undefined): Promise<void> {
    const { verifier, log, advanceEpoch } = this.#deps;
    const trust = { network: this.#newest, verifier };
    const { signal } = this.#stop;
    const hops = await fetchHops(server, trust, { signal, ssrfGuard }).catch(() => []);
    const { isExtended, fault } = await this.adopt(hops);
    if (fault !== undefined) log.warn({ server }, `not following a later epoch: ${fault.detail}`);
    if (isExtended) advanceEpoch();
  }

  /** Stores hops that continue {@link newest}, up to the first one that this host refuses. */
  async adopt(
    hops: readonly VerifiedHop[],
  ): Promise<{ readonly isExtended: boolean; readonly fault: Fault | undefined }> {
    const last = hops.at(-1);
    const isAlive = last !== undefined && (await this.#isCommitteeAlive(last));
    const before = this.#newest;
    let fault: Fault | undefined;
    for (const hop of hops) {
      if (hop.from !== this.#newest || this.#stop.signal.aborted) break;
      // The signers of a later hop have accepted this one, and old keys must not be able to stop them forever.
      fault = this.#localFault(hop) ?? (hop === last ? this.#lastFault(hop, isAlive) : undefined);
      if (fault !== undefined) break;
      storeHop(this.#deps.store.state, hop.from, hop.wire);
      this.#newest = hop.to;
    }
    return { isExtended: this.#newest !== before, fault };
  }

  #localFault({ to }: VerifiedHop): Fault | undefined {
    const { store, heads, verifier } = this.#deps;
    if (store.awaitsSplit)
      return {
        code: "OTHER_GROUP",
        detail: "this host has signed a split, and waits for its group; see: smalti split show",
      };
    if (!isRefoundingRefused(to, { state: store.state, note: heads.newest?.note, verifier }))
      return undefined;
    return {
      code: "REFOUNDED_EARLIER",
      detail:
        "this host's operator refused it, or it lacks what was certified here; to follow it, remove the data directory",
    };
  }

  #lastFault({ to }: VerifiedHop, isAlive: boolean): Fault | undefined {
    if (!isAlive) return refoundingFault(to, this.#deps.store.state);
    return {
      code: "REFOUNDED_EARLIER",
      detail:
        "writers that it declares lost are running, and have a later checkpoint; refound from them, or stop them",
    };
  }

  /**
   * Whether f+1 writers that a refounding declares lost serve a later checkpoint. An abandoned document stays valid, and so
   * does the checkpoint of an abandoned committee, so neither counts from one faulty writer alone.
   */
  async #isCommitteeAlive({ from, to }: VerifiedHop): Promise<boolean> {
    if (to.parent?.at.refounded === undefined) return false;
    const query =
      this.#queries.get(from.epoch) ??
      Promise.all(from.writers.map(({ http }) => this.#notesOf(http, from))).finally(() =>
        this.#queries.delete(from.epoch),
      );
    this.#queries.set(from.epoch, query);
    const isLater = (note: string): boolean => isAliveAfter(to, note, this.#deps.verifier);
    return (await query).filter((notes) => notes.some(isLater)).length > from.faults.f;
  }

  /** Returns a writer's newest checkpoint, and the one with which it left an epoch. */
  async #notesOf(server: string, network: Network): Promise<readonly string[]> {
    const { signal } = this.#stop;
    const trust = { network, verifier: this.#deps.verifier };
    const [note, [hop]] = await Promise.all([
      call(
        server,
        checkpointEndpoint,
        {},
        { signal, timeoutMs: lostTimeoutMs, deadlineMs: lostTimeoutMs },
      ).catch(() => ""),
      fetchHops(server, trust, { signal, totalMs: lostTimeoutMs }).catch(() => []),
    ]);
    return [note, hop?.to.parent?.at.note ?? ""];
  }
}
