import type { LoopClock } from "../../src/app/host/loop/index.ts";
import type { Archive, HostStore } from "../../src/app/host/store/index.ts";
import {
  FollowService,
  type Heads,
  type HopGate,
  hopsResponse,
  snapshotOffer,
} from "../../src/app/host/sync/index.ts";
import {
  checkpointEndpoint,
  commitsEndpoint,
  type Endpoint,
  hopsEndpoint,
  pushHopsEndpoint,
  snapshotOfferEndpoint,
  snapshotPieceEndpoint,
} from "../../src/app/shared/api/index.ts";
import type { Wait } from "../../src/app/shared/async/index.ts";
import { utf8 } from "../../src/core/base/index.ts";
import type { Network } from "../../src/core/committee/index.ts";
import type { HttpReply, HttpRequest } from "../kernel/http.ts";

export type ParamsOf<E> = E extends Endpoint<infer Params, unknown> ? Params : never;

interface ServedEpoch {
  readonly network: Network;
  readonly store: HostStore;
  readonly archive: Archive;
  readonly heads: Pick<Heads, "newest" | "leaseS">;
  readonly hops: HopGate;
}

interface GatewayDeps {
  readonly clock: LoopClock;
  readonly whenAwake?: () => Promise<void>;
  readonly onUnreadable: (error: unknown) => void;
}

const bodyOrNotFound = (body: Uint8Array | undefined): HttpReply =>
  body === undefined ? { code: "NOT_FOUND" } : { body };

/** Routes the requests of hosts that catch up to the shipped code that serves them. */
export class SimGateway {
  readonly #deps: GatewayDeps;
  #served: (ServedEpoch & { readonly follow: FollowService }) | undefined;
  /** Long polls. Each returns true once it has ended. */
  #waiting: ((isOver: boolean) => boolean)[] = [];

  constructor(deps: GatewayDeps) {
    this.#deps = deps;
  }

  enter(epoch: ServedEpoch): void {
    const notifier = { until: (holds: () => boolean, wait: Wait) => this.#until(holds, wait) };
    const follow = new FollowService({ ...epoch, batches: epoch.store.batches, notifier });
    this.#served = { ...epoch, follow };
  }

  leave(): void {
    this.#served = undefined;
    for (const end of this.#waiting.splice(0)) end(true);
  }

  /** The host has a new certificate or checkpoint. */
  notify(): void {
    this.#waiting = this.#waiting.filter((end) => !end(false));
  }

  #until(holds: () => boolean, { ms }: Wait): Promise<boolean> {
    if (holds() || ms === 0) return Promise.resolve(holds());
    return new Promise((resolve) => {
      let hasEnded = false;
      const end = (isOver: boolean): boolean => {
        hasEnded ||= isOver || holds();
        if (hasEnded) resolve(!isOver);
        if (hasEnded) cancel();
        return hasEnded;
      };
      const cancel = this.#deps.clock.after(ms, () => end(true));
      this.#waiting.push(end);
    });
  }

  async respond(request: HttpRequest): Promise<HttpReply> {
    await this.#deps.whenAwake?.();
    const served = this.#served;
    if (served === undefined) return { code: "STOPPED" };
    try {
      const reply = await this.#route(request, served);
      return served === this.#served ? reply : { code: "STOPPED" };
    } catch (error) {
      if (served === this.#served) this.#deps.onUnreadable(error);
      return { code: "INTERNAL" };
    }
  }

  async #route(
    { route, params, body = new Uint8Array(0), from }: HttpRequest,
    { network, store, archive, heads, hops, follow }: ServedEpoch & { follow: FollowService },
  ): Promise<HttpReply> {
    const { state } = store;
    const head = heads.newest;
    switch (route) {
      case commitsEndpoint.route:
        return commits(follow, params as ParamsOf<typeof commitsEndpoint>, from);
      case hopsEndpoint.route:
        return { body: hopsResponse(state, params as ParamsOf<typeof hopsEndpoint>) };
      case pushHopsEndpoint.route:
        await hops.take(body);
        return { body: utf8(JSON.stringify({ epoch: hops.newest.epoch })) };
      case checkpointEndpoint.route:
        return bodyOrNotFound(head && utf8(head.note));
      case snapshotOfferEndpoint.route:
        return bodyOrNotFound(
          await snapshotOffer({ store, archive }, { group: network.group, head }),
        );
      case snapshotPieceEndpoint.route:
        return bodyOrNotFound(
          await store.snapshots.find(params as ParamsOf<typeof snapshotPieceEndpoint>),
        );
      default:
        return { code: "NOT_FOUND" };
    }
  }
}

async function commits(
  follow: FollowService,
  query: ParamsOf<typeof commitsEndpoint>,
  client: string,
): Promise<HttpReply> {
  const { after: commit, size = 0, lease: leaseS = Infinity, group, epoch, known } = query;
  const position = { commit, size, leaseS, group, epoch, known, client, bytesMax: query.bytes };
  const wait = { ms: 1000 * (query.wait ?? 0) };
  const response = await follow.after({ ...position, isLazy: query.tell === "progress" }, wait);
  return response.ok ? { body: response.value } : { code: response.error.code };
}
