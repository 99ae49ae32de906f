import { setTimeout as sleep } from "node:timers/promises";
import type { Author, PublicKey } from "../../../core/base/index.ts";
import { messageOf } from "../../../core/base/index.ts";
import type { Network } from "../../../core/committee/index.ts";
import { opinionIn } from "../../../core/opinion/index.ts";
import type { LoadedKey } from "../../../io/files/index.ts";
import {
  call,
  checkpointEndpoint,
  type MirrorRow,
  type StaticMirrorRow,
  statusEndpoint,
} from "../../shared/api/index.ts";
import { every, type Service } from "../../shared/async/index.ts";
import type { Config } from "../config/index.ts";
import type { Neighbours } from "../discovery/index.ts";
import type { Role, WriterRole } from "../loop/index.ts";
import type { Archive } from "../store/index.ts";
import type { Heads } from "../sync/index.ts";

/** Interval at which the status of mirrors is fetched, milliseconds. */
const pollEveryMs = 30_000;

/** Time for which a request waits for the writers' responses, milliseconds. */
const timeoutMs = 1500;

interface MirrorStatus {
  readonly name: string | undefined;
  readonly key: PublicKey | undefined;
  readonly height: number | undefined;
  readonly behind?: number | undefined;
  readonly checkpoint?: string | undefined;
  readonly problem: string | undefined;
}

interface MirrorListDeps {
  readonly network: Network;
  readonly nodeKey: LoadedKey;
  readonly config: Pick<Config, "http">;
  readonly archive: Archive;
  readonly heads: Heads;
  readonly neighbours: Neighbours;
  readonly role: Role;
  readonly copies: { readonly mirrors: { rows(): readonly StaticMirrorRow[] } };
  readonly writer: Pick<WriterRole, "vitals"> | undefined;
}

/**
 * Lists the hosts that serve this network: the writers, and the configured mirrors. Each row names the host's problem,
 * if it has one.
 */
export class MirrorList implements Service {
  readonly #deps: MirrorListDeps;
  /** Bound: one row per configured mirror (at most 1000). */
  readonly #statuses = new Map<string, MirrorStatus>();
  readonly #stop = new AbortController();
  /** The last poll of the writers, and when the next one is allowed. */
  #writerPoll: { readonly done: Promise<unknown>; readonly untilMs: number } | undefined;

  constructor(deps: MirrorListDeps) {
    this.#deps = deps;
  }

  start(signal: AbortSignal): void {
    const poll = (): Promise<unknown> =>
      Promise.all(this.#urls.map((url) => this.#fetchStatus(url, signal)));
    void poll().then(() => every(pollEveryMs, signal, poll));
  }

  stop(): void {
    this.#stop.abort();
  }

  /** Polls the writers, but only on demand: otherwise every host would poll all of them forever. */
  async refresh(): Promise<void> {
    const nowMs = performance.now();
    if (this.#writerPoll === undefined || this.#writerPoll.untilMs < nowMs) {
      const { network, nodeKey } = this.#deps;
      const others = network.writers.filter((writer) => writer.nodeKey !== nodeKey.publicKey);
      const done = Promise.all(
        others.map(({ http }) => this.#fetchStatus(http, this.#stop.signal)),
      );
      this.#writerPoll = { done, untilMs: nowMs + pollEveryMs };
    }
    await Promise.race([this.#writerPoll.done, sleep(timeoutMs, undefined, { ref: false })]);
  }

  get #urls(): readonly string[] {
    return this.#deps.config.http.mirrors.map((url) => url.replace(/\/+$/, ""));
  }

  async #fetchStatus(url: string, signal: AbortSignal): Promise<void> {
    const { group } = this.#deps.network;
    try {
      const status = await call(url, statusEndpoint, {}, { timeoutMs: 5000, signal });
      const { nodeKey: key, height } = status;
      const isSameNetwork = status.group === group && key !== undefined && height !== undefined;
      const problem = isSameNetwork ? undefined : "it does not serve this network";
      const name = status.moniker?.slice(0, 64);
      const behind = height && Math.max(0, this.#deps.heads.servedHeight - height);
      const checkpoint = await call(url, checkpointEndpoint, {}, { signal }).catch(() => undefined);
      this.#statuses.set(url, { name, key, height, behind, checkpoint, problem });
    } catch (error) {
      const previous = this.#statuses.get(url);
      const problem = `no answer: ${messageOf(error)}`;
      this.#statuses.set(url, {
        name: previous?.name,
        key: previous?.key,
        height: undefined,
        problem,
      });
    }
  }

  /** Whether more than f writers have ordered the opinion that this writer is dead. */
  #isDeadToOthers(about: Author): boolean {
    const { network, role } = this.#deps;
    const { opinions } = role.state;
    const accusers = network.writers.filter(
      ({ index }) => opinionIn(opinions, index, about) === "dead",
    );
    return accusers.length > network.faults.f;
  }

  staticRows(): readonly StaticMirrorRow[] {
    return this.#deps.copies.mirrors.rows();
  }

  rows(): readonly MirrorRow[] {
    const { archive, heads, network, neighbours, writer } = this.#deps;
    const opinions = writer?.vitals.opinions ?? [];
    const writers = network.writers.map(({ name, http, nodeKey, index }): MirrorRow => {
      const isDead =
        opinions.some(({ about, opinion }) => about === index && opinion === "dead") ||
        this.#isDeadToOthers(index);
      const isConvicted = archive.isAvoided(nodeKey);
      const problem = isConvicted ? "convicted" : isDead ? "dead" : undefined;
      const isSelf = nodeKey === this.#deps.nodeKey.publicKey;
      const status = this.#statuses.get(http);
      const identity = { url: http, role: "writer", name, key: nodeKey } as const;
      if (isSelf) return { ...identity, height: heads.servedHeight, behind: 0, problem };
      const { height, behind, checkpoint } = status ?? { height: undefined };
      return { ...identity, height, behind, checkpoint, problem: problem ?? status?.problem };
    });
    const mirrors = this.#urls.map((url): MirrorRow => {
      const { name, key, height, behind, checkpoint, problem } = this.#statuses.get(url) ?? {
        name: undefined,
        key: undefined,
        height: undefined,
        problem: "not asked yet",
      };
      const isConvicted = key !== undefined && archive.isAvoided(key);
      const isSilent = key !== undefined && neighbours.roll?.isSilent(key) === true;
      return {
        url,
        role: "reader",
        name,
        key,
        height,
        behind,
        checkpoint,
        problem: isConvicted
          ? "convicted"
          : (problem ?? (isSilent ? "failed its last audits" : undefined)),
      };
    });
    return [...writers, ...mirrors];
  }
}
