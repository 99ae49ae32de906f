import { setMaxListeners } from "node:events";
import { type Fault, limits, ok, type Result } from "../../../core/base/index.ts";
import { bytes, list, read } from "../../../core/codec/index.ts";
import type { Network } from "../../../core/committee/index.ts";
import type { Verifier } from "../../../core/crypto/index.ts";
import { isAliveAfter, verifyHop } from "../../../core/proof/index.ts";
import type { VerifiedHop } from "../../client/verify/index.ts";
import { checkpointEndpoint, hopsEndpoint } from "../../shared/api/index.ts";
import { type HostStore, hasLaterCommit, isRefoundingRefused, storeHop } from "../store/index.ts";
import type { Log } from "../telemetry/index.ts";
import type { Heads } from "./heads.ts";
import type { SyncPorts } from "./sync-ports.ts";

/** How long writers that were declared lost have to prove the opposite, milliseconds. */
const lostTimeoutMs = 2000;

interface HopGateDeps {
  readonly newest: Network;
  readonly verifier: Verifier;
  readonly heads: Pick<Heads, "newest">;
  readonly store: Pick<HostStore, "state" | "awaitsSplit">;
  readonly ports: SyncPorts;
  readonly log: Log;
  readonly advanceEpoch: () => void;
}

/**
 * Every hop (epoch-change proof) from outside, whether fetched, pushed or posted, passes {@link adopt}. It only extends
 * the chain that this host has verified.
 */
export class HopGate {
  readonly #deps: HopGateDeps;
  readonly #stop = new AbortController();
  #newest: Network;
  #loggedRefusal: string | undefined;
  /** Epoch → the running query of its writers. Anybody can repeat a document. Bound: the epochs with a refounding. */
  readonly #queries = new Map<number, Promise<readonly (readonly string[])[]>>();

  constructor(deps: HopGateDeps) {
    this.#deps = deps;
    this.#newest = deps.newest;
    // A query has two requests for each writer.
    setMaxListeners(0, this.#stop.signal);
  }

  /** Cancels all requests, and stores no more hops. */
  stop(): void {
    this.#stop.abort();
  }

  /** The network in the newest epoch that this host knows. */
  get newest(): Network {
    return this.#newest;
  }

  /**
   * Takes a list of hops that begins in the epoch `from`, as far as they verify. Returns whether they lead further. Error
   * codes: MALFORMED_*, NOT_CANONICAL.
   */
  async take(body: Uint8Array, from: number = this.#newest.epoch): Promise<Result<boolean>> {
    const hops = this.#verify(body, this.#newest, this.#newest.epoch - from);
    if (!hops.ok) return hops;
    const { isExtended, fault } = await this.adopt(hops.value);
    if (fault !== undefined && fault.detail !== this.#loggedRefusal)
      this.#deps.log.warn({}, `not following a later epoch: ${fault.detail}`);
    this.#loggedRefusal = fault?.detail ?? this.#loggedRefusal;
    return ok(isExtended);
  }

  /** Verifies the hops of a list that lead out of `network`. The first `known` of them lead into it. */
  #verify(body: Uint8Array, network: Network, known = 0): Result<readonly VerifiedHop[]> {
    const wires = read(body, list(bytes(limits.hopBytesMax), limits.hopsAtOnce), "hops");
    if (!wires.ok) return wires;
    const hops: VerifiedHop[] = [];
    for (const wire of wires.value.slice(Math.max(0, known))) {
      const from = hops.at(-1)?.to ?? network;
      const to = verifyHop({ network: from, verifier: this.#deps.verifier }, wire);
      if (!to.ok) break;
      hops.push({ from, to: to.value, wire });
    }
    return ok(hops);
  }

  /** Stores hops that continue {@link newest}, up to the first one that this host refuses. The host then reopens. */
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
    const isExtended = this.#newest !== before;
    if (isExtended) this.#deps.advanceEpoch();
    return { isExtended, fault };
  }

  /** Returns why this host must not follow a refounding that enough administrators signed, if there is a reason. */
  refoundingFault({ parent, startMs }: Network): Fault | undefined {
    const { store, ports } = this.#deps;
    if (parent?.at.refounded === undefined) return undefined;
    if (startMs > ports.clock.nowMs() + limits.clockAheadMs)
      return {
        code: "BAD_CHANGE",
        detail:
          "the document is dated in the future, which would end embargoes early; set the clock, remove the file and the data of any host that accepted it, and refound again with an empty --state directory",
      };
    if (hasLaterCommit(store.state, parent))
      return {
        code: "WRONG_PROOF",
        detail:
          "the document does not name the last commit under its checkpoint; remove the file, and refound again from this host",
      };
    return undefined;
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
    if (!isAlive) return this.refoundingFault(to);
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
    const { call } = this.#deps.ports;
    const { signal } = this.#stop;
    const options = { signal, timeoutMs: lostTimeoutMs, deadlineMs: lostTimeoutMs };
    const query = { group: network.group, from: network.epoch, limit: 1 };
    const [note, body] = await Promise.all([
      call(server, checkpointEndpoint, {}, options).catch(() => ""),
      call(server, hopsEndpoint, query, options).catch(() => undefined),
    ]);
    const hops = body && this.#verify(body, network);
    return [note, (hops?.ok === true && hops.value[0]?.to.parent?.at.note) || ""];
  }
}
