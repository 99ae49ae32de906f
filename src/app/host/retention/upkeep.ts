import { setImmediate } from "node:timers/promises";
import { CodedError } from "../../../core/base/index.ts";
import type { Network } from "../../../core/committee/index.ts";
import type { Verifier } from "../../../core/crypto/index.ts";
import {
  type AuditedMirror,
  type AuditReport,
  auditedMirrors,
  treesToTakeOn,
} from "../../../core/durability/index.ts";
import { Holding } from "../../../core/mirror/index.ts";
import type { LoadedKey } from "../../../io/files/index.ts";
import { every, type Service } from "../../shared/async/index.ts";
import type { Config } from "../config/index.ts";
import type { ContentFetcher, Errands } from "../content/index.ts";
import type { Neighbours } from "../discovery/index.ts";
import type { Archive } from "../store/index.ts";
import type { Heads } from "../sync/index.ts";
import type { Log } from "../telemetry/index.ts";
import type { Content } from "./content.ts";
import { walkTrees } from "./walk-trees.ts";

/** For this long after a search for missing content, further reports start no new one, milliseconds. */
const lookEveryMs = 600_000;
const stepsAtOnce = 2000;

interface UpkeepParts {
  /** The group in the newest epoch that this host knows. */
  readonly newest: Network;
  readonly verifier: Verifier;
  readonly nodeKey: LoadedKey;
  readonly config: Pick<Config, "durability">;
  readonly archive: Archive;
  readonly heads: Heads;
  readonly content: Content;
  readonly fetcher: ContentFetcher;
  readonly errands: Errands;
  readonly neighbours: Neighbours;
  /** Returns the writers' reports on their audits, as far as they are available. */
  readonly reports: () => Promise<readonly AuditReport[]>;
  readonly log: Log;
}

/**
 * Keeps content from getting lost. Fetches what this host should have and lacks, and takes on trees that too few other
 * hosts hold, if the operator gave room for them.
 */
export class Upkeep implements Service {
  readonly #parts: UpkeepParts;
  #running: Promise<void> | undefined;
  #lookedMs = Number.NEGATIVE_INFINITY;
  /** Trees that lacked copies at the last look. Bound: the trees of the network. */
  #lacking: ReadonlySet<string> = new Set();

  constructor(parts: UpkeepParts) {
    this.#parts = parts;
  }

  start(signal: AbortSignal): void {
    const { content, config } = this.#parts;
    const { holding, holdings } = content.retainer;
    const { copies, room, audit_every_s: everyS } = config.durability;
    if (!holdings.isWhole) this.#look();
    if (copies === 0 || room === 0 || holding.isAll) return;
    void every(everyS * 1000, signal, () =>
      this.#takeOn().catch((error: unknown) =>
        this.#parts.log.warn({ reason: String(error) }, "cannot tell which trees need more copies"),
      ),
    );
  }

  async stop(): Promise<void> {
    await this.#running;
  }

  /** Takes a report that content is missing here. More may be missing, so this starts a search for all of it. */
  miss(): void {
    if (performance.now() < this.#lookedMs + lookEveryMs) return;
    this.#parts.log.warn({}, "some content is missing; searching for all that is");
    this.#look();
  }

  #look(): void {
    this.#lookedMs = performance.now();
    this.#running ??= this.#bring().finally(() => {
      this.#running = undefined;
    });
  }

  async #bring(): Promise<void> {
    const { content, errands, fetcher, log } = this.#parts;
    const { holdings } = content.retainer;
    await errands.run("fetch missing content", async () => {
      const { wanted } = holdings;
      const lacking = await content.bringKept();
      if (fetcher.isStopped) return;
      if (lacking > 0)
        throw new CodedError("INCOMPLETE", `no host has ${lacking} files that should be here`);
      if (wanted !== holdings.wanted)
        throw new CodedError("INCOMPLETE", "the list of trees to hold has grown");
      if (!holdings.isWhole) log.info({ trees: wanted.patterns }, "now holding these trees");
      holdings.arrived();
    });
  }

  // ── trees that others lack ──

  /** Unused bytes of the room for trees that this host takes on. */
  async #roomLeft(): Promise<number> {
    const { content, config } = this.#parts;
    const sizes = content.retainer.holdings.takenOn.map((tree) => this.#sizeOf(tree));
    const used = (await Promise.all(sizes)).reduce((sum, bytes) => sum + bytes, 0);
    return Math.max(0, config.durability.room - used);
  }

  async #takeOn(): Promise<void> {
    const { archive, content, heads, config, nodeKey, neighbours, log } = this.#parts;
    const { holdings } = content.retainer;
    if (this.#running !== undefined || !holdings.isWhole) return;
    const room = await this.#roomLeft();
    neighbours.room = room;
    const mirrors = await this.#mirrors();
    if (mirrors === undefined) return;
    const { copies } = config.durability;
    const names = archive.directories.list(archive.height(heads.servedHeight)?.trees);
    const by = { mirrors, copies, room };
    const self = { key: nodeKey.publicKey, holding: holdings.wanted };
    // First without sizes: few trees lack copies, and only those have to be measured.
    const lacking = treesToTakeOn(
      names.map(({ name }) => ({ tree: name, bytes: 0 })),
      { ...by, self },
    );
    const trees = [];
    for (const tree of lacking) trees.push({ tree, bytes: await this.#sizeOf(tree) });
    // Only trees that lacked copies at the last look too, because mirrors come and go.
    const before = this.#lacking;
    this.#lacking = new Set(lacking);
    const taken = treesToTakeOn(
      trees.filter(({ tree }) => before.has(tree)),
      { ...by, self },
    );
    if (taken.length === 0) return;
    log.info({ trees: taken, copies }, "too few others hold these trees: taking them on");
    holdings.takeOn(taken);
    this.#look();
  }

  /**
   * Returns the audited mirrors; `undefined` while fewer than a quorum of writers know of a mirror that holds anything.
   */
  async #mirrors(): Promise<readonly AuditedMirror[] | undefined> {
    const { newest: network, verifier } = this.#parts;
    const reports = await this.#parts.reports();
    const audited = reports.filter(({ rows }) => rows.some(({ isHeld }) => isHeld));
    if (audited.length < network.quorum) return undefined;
    return auditedMirrors(audited, { network, verifier });
  }

  /** Bytes of a tree's files at the newest served height. A file counts once for each of its paths. */
  async #sizeOf(tree: string): Promise<number> {
    const { archive, heads } = this.#parts;
    const holding = new Holding([tree]);
    const trees = archive.height(heads.servedHeight)?.trees;
    let [bytes, steps] = [0, 0];
    for (const met of walkTrees(archive.nodes, trees, { seen: new Set(), holding })) {
      if (met.kind === "file") bytes += met.size;
      if (++steps % stepsAtOnce === 0) await setImmediate();
    }
    return bytes;
  }
}
