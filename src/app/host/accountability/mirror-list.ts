import { setTimeout as sleep } from "node:timers/promises";
import { type Author, isPublicKey, limits, type PublicKey } from "../../../core/base/index.ts";
import type { Network } from "../../../core/committee/index.ts";
import { opinionIn } from "../../../core/opinion/index.ts";
import type { LoadedKey } from "../../../io/files/index.ts";
import { every, type Service } from "../../shared/async/index.ts";
import { askBytes, askFields, isNatural } from "../../shared/http/index.ts";
import type { Config } from "../config/index.ts";
import type { Neighbours } from "../discovery/index.ts";
import type { MirrorRow } from "../gateway/index.ts";
import type { Role, WriterRole } from "../loop/index.ts";
import type { Archive } from "../store/index.ts";
import type { Heads } from "../sync/index.ts";

/** Interval at which the status of mirrors is fetched, milliseconds. */
const lookEveryMs = 30_000;

/** Time that a request waits for the writers' answers, milliseconds. */
const timeoutMs = 1500;

interface Known {
  readonly name: string | undefined;
  readonly key: PublicKey | undefined;
  readonly height: number | undefined;
  readonly behind?: number | undefined;
  readonly checkpoint?: string | undefined;
  readonly problem: string | undefined;
}

interface ListParts {
  readonly network: Network;
  readonly nodeKey: LoadedKey;
  readonly config: Pick<Config, "http">;
  readonly archive: Archive;
  readonly heads: Heads;
  readonly neighbours: Neighbours;
  readonly role: Role;
  readonly writer: Pick<WriterRole, "vitals"> | undefined;
}

/**
 * Lists the hosts that serve this network: the writers, and the mirrors in the settings. Each row names the host's
 * problem, if it has one.
 */
export class MirrorList implements Service {
  readonly #parts: ListParts;
  /** Bound: one row per mirror in the settings (at most 1000). */
  readonly #known = new Map<string, Known>();
  readonly #end = new AbortController();
  /** The last questions to the writers, and when there may be others. */
  #asked: { readonly done: Promise<unknown>; readonly untilMs: number } | undefined;

  constructor(parts: ListParts) {
    this.#parts = parts;
  }

  start(signal: AbortSignal): void {
    const look = (): Promise<unknown> =>
      Promise.all(this.#urls.map((url) => this.#look(url, signal)));
    void look().then(() => every(lookEveryMs, signal, look));
  }

  stop(): void {
    this.#end.abort();
  }

  /** Writers are asked only if somebody wants to know: every host would otherwise ask all of them for ever. */
  async ask(): Promise<void> {
    const nowMs = performance.now();
    if (this.#asked === undefined || this.#asked.untilMs < nowMs) {
      const { network, nodeKey } = this.#parts;
      const others = network.writers.filter((writer) => writer.nodeKey !== nodeKey.publicKey);
      const done = Promise.all(others.map(({ http }) => this.#look(http, this.#end.signal)));
      this.#asked = { done, untilMs: nowMs + lookEveryMs };
    }
    await Promise.race([this.#asked.done, sleep(timeoutMs, undefined, { ref: false })]);
  }

  get #urls(): readonly string[] {
    return this.#parts.config.http.mirrors.map((url) => url.replace(/\/+$/, ""));
  }

  async #look(url: string, signal: AbortSignal): Promise<void> {
    const { group } = this.#parts.network;
    try {
      const status = await askFields(`${url}/.smalti/status.json`, { timeoutMs: 5000, signal });
      const key = isPublicKey(status["nodeKey"]) ? status["nodeKey"] : undefined;
      const height = isNatural(status["height"]) ? status["height"] : undefined;
      const isOurs = status["group"] === group && key !== undefined && height !== undefined;
      const problem = isOurs ? undefined : "it does not serve this network";
      const { moniker } = status;
      const name = typeof moniker === "string" ? moniker.slice(0, 64) : undefined;
      const behind = height && Math.max(0, this.#parts.heads.servedHeight - height);
      const note = askBytes(`${url}/.smalti/checkpoint`, limits.noteBytesMax, { signal });
      const checkpoint = await note.then(String).catch(() => undefined);
      this.#known.set(url, { name, key, height, behind, checkpoint, problem });
    } catch (error) {
      const before = this.#known.get(url);
      const problem = `no answer: ${error instanceof Error ? error.message : String(error)}`;
      this.#known.set(url, { name: before?.name, key: before?.key, height: undefined, problem });
    }
  }

  /** Whether more writers say so than may lie, in the order that every host has. */
  #isDeadToOthers(about: Author): boolean {
    const { network, role } = this.#parts;
    const { opinions } = role.state;
    const saying = network.writers.filter(
      ({ index }) => opinionIn(opinions, index, about) === "dead",
    );
    return saying.length > network.faults.f;
  }

  rows(): readonly MirrorRow[] {
    const { archive, heads, network, neighbours, writer } = this.#parts;
    const opinions = writer?.vitals.opinions ?? [];
    const writers = network.writers.map(({ name, http, nodeKey, index }): MirrorRow => {
      const isDead =
        opinions.some(({ about, opinion }) => about === index && opinion === "dead") ||
        this.#isDeadToOthers(index);
      const isConvicted = archive.isConvicted(nodeKey);
      const problem = isConvicted ? "convicted" : isDead ? "dead" : undefined;
      const isSelf = nodeKey === this.#parts.nodeKey.publicKey;
      const known = this.#known.get(http);
      const of = { url: http, role: "writer", name, key: nodeKey } as const;
      if (isSelf) return { ...of, height: heads.servedHeight, behind: 0, problem };
      const { height, behind, checkpoint } = known ?? { height: undefined };
      return { ...of, height, behind, checkpoint, problem: problem ?? known?.problem };
    });
    const mirrors = this.#urls.map((url): MirrorRow => {
      const { name, key, height, behind, checkpoint, problem } = this.#known.get(url) ?? {
        name: undefined,
        key: undefined,
        height: undefined,
        problem: "not asked yet",
      };
      const isConvicted = key !== undefined && archive.isConvicted(key);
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
