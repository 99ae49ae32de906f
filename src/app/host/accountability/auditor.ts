import { randomBytes } from "node:crypto";
import { type Digest, limits, Prng } from "../../../core/base/index.ts";
import type { SignedRecord } from "../../../core/broadcast/index.ts";
import type { Network } from "../../../core/committee/index.ts";
import { type AuditOutcome, type DrawnFile, drawFile } from "../../../core/durability/index.ts";
import { Holding } from "../../../core/mirror/index.ts";
import type { LoadedKey } from "../../../io/files/index.ts";
import type { BlobStore } from "../../../io/ports/index.ts";
import { every, type Service } from "../../shared/async/index.ts";
import { askFields, type Fields, isNatural, type Reach } from "../../shared/http/index.ts";
import type { Config } from "../config/index.ts";
import type { ContentFetcher } from "../content/index.ts";
import type { Neighbours } from "../discovery/index.ts";
import { heightAt } from "../gateway/index.ts";
import type { WriterRole } from "../loop/index.ts";
import type { Content } from "../retention/index.ts";
import type { Archive } from "../store/index.ts";
import type { Heads } from "../sync/index.ts";
import type { Log } from "../telemetry/index.ts";
import type { Challenger, Question } from "./challenger.ts";

/** Interval at which the writer looks for mirrors whose audit is due, milliseconds. */
const lookEveryMs = 1000;
const mirrorsAtOnce = 4;
/** Files that one audit asks for, at most. */
const filesAtOnce = 4;
const timeoutMs = 5000;

interface AuditorParts {
  readonly network: Network;
  readonly nodeKey: LoadedKey;
  readonly config: Pick<Config, "durability">;
  readonly neighbours: Neighbours;
  readonly store: { readonly blobs: BlobStore };
  readonly archive: Archive;
  readonly heads: Heads;
  readonly content: Content;
  readonly fetcher: Pick<ContentFetcher, "lists">;
  readonly challenger: Challenger;
  readonly writer: Pick<WriterRole, "push">;
  readonly log: Log;
}

/**
 * Audits all mirrors that a writer knows: asks each for random files among those that it claims to hold. The results
 * are in this writer's report, and a wrong answer convicts the mirror.
 */
export class Auditor implements Service {
  readonly #parts: AuditorParts;
  readonly #random = new Prng(randomBytes(4).readUInt32BE(0));
  #running: Promise<void> | undefined;

  constructor(parts: AuditorParts) {
    this.#parts = parts;
  }

  start(signal: AbortSignal): void {
    this.#running = every(lookEveryMs, signal, () =>
      Promise.all(Array.from({ length: mirrorsAtOnce }, () => this.#next(signal))),
    );
  }

  async stop(): Promise<void> {
    await this.#running;
  }

  /** Challenges another writer to prove that it has the content of a new height. */
  async published(changes: Digest): Promise<void> {
    const { network, nodeKey, fetcher, challenger, writer, log } = this.#parts;
    const others = network.writers.filter((one) => one.nodeKey !== nodeKey.publicKey);
    try {
      const list = await fetcher.lists.read(changes);
      const wire = await challenger.onPublished(list, others);
      if (wire !== undefined) writer.push({ type: "evidence", wire });
    } catch (error) {
      log.debug({ reason: String(error) }, "no challenge made");
    }
  }

  /** Audits the next mirror. The signal cancels that, because mirrors may answer as slowly as they like. */
  async #next(signal: AbortSignal): Promise<void> {
    const { neighbours, archive, log, nodeKey } = this.#parts;
    const { roll } = neighbours;
    const record = roll?.due(Date.now() / 1000);
    if (roll === undefined || record === undefined) return;
    const { key } = record;
    try {
      if (archive.isConvicted(key)) return roll.forget(key);
      const isOwn = key === nodeKey.publicKey;
      const outcome = isOwn ? this.#ofItself() : await this.#audit(record, signal);
      // A cancelled audit says nothing about the mirror.
      if (signal.aborted) return;
      if (outcome === "convicted") roll.forget(key);
      else roll.saw(key, outcome, Math.floor(Date.now() / 1000));
    } catch (error) {
      log.warn({ url: record.url, reason: String(error) }, "a mirror could not be audited");
    }
  }

  /** The result for this writer itself. It counts as one report among those of all writers. */
  #ofItself(): AuditOutcome {
    return this.#parts.content.isWhole ? "right" : "missing";
  }

  async #audit(record: SignedRecord, signal: AbortSignal): Promise<AuditOutcome | "convicted"> {
    const { network, neighbours, challenger, writer: self } = this.#parts;
    const { key, url: http } = record;
    const { reach } = neighbours;
    const height = await heightOf(record, { signal, reach });
    if (height === undefined) return "unreachable";
    if (height < this.#settled) return "missing";
    const writer = network.writers.find(({ nodeKey }) => nodeKey === key);
    const host = { name: writer?.name ?? "a reader", http, nodeKey: key };
    const questions = await this.#questions(record, height);
    if (questions.length === 0) return "nothing to ask";
    for (const question of questions) {
      const answered = await challenger.ask(host, question, signal);
      if (answered.result === "unanswered") return "missing";
      if (answered.result !== "wrong") continue;
      self.push({ type: "evidence", wire: answered.proof });
      return "convicted";
    }
    return "right";
  }

  /**
   * Files that the mirror must have: of the height that it serves, and of past ones if it claims to keep all heights.
   */
  async #questions({ trees, from }: SignedRecord, served: number): Promise<readonly Question[]> {
    const holding = new Holding(trees);
    const newest = Math.min(served, this.#parts.heads.servedHeight);
    const questions: Question[] = [];
    for (let i = 0; i < filesAtOnce; i++) {
      const isPast = from <= 1 && i % 2 === 1;
      const height = isPast ? 1 + this.#random.below(newest) : newest;
      const drawn = this.#draw(height, holding);
      const question = drawn && (await this.#questionOf(drawn, height));
      if (question !== undefined) questions.push(question);
    }
    return questions;
  }

  /** The height that every mirror should serve by now: the newest one at one audit interval ago. */
  get #settled(): number {
    const { archive, config, heads } = this.#parts;
    const beforeMs = Date.now() - config.durability.audit_every_s * 1000;
    return heightAt(beforeMs, heads.servedHeight, (height) => archive.height(height)?.tsMs ?? 0);
  }

  #draw(height: number, holding: Holding): DrawnFile | undefined {
    const { archive, content } = this.#parts;
    if (height < 1 || !content.retainer.keeps(height)) return undefined;
    const by = { holding, random: this.#random };
    return drawFile(archive.directories, archive.height(height)?.trees, by);
  }

  /**
   * Asks for the whole of a small file, or for a random part of a large one, which only a host with all of it surely
   * has.
   */
  async #questionOf(
    { tree, path, file }: DrawnFile,
    height: number,
  ): Promise<Question | undefined> {
    const { blobs } = this.#parts.store;
    const { digest, size } = file;
    const at = { height, path: `${tree}/${path}` };
    try {
      if (size <= limits.packedBlobBytesMax) return { digest, bytes: await blobs.read(digest), at };
      const start = this.#random.below(size - limits.possessionBytesMax);
      const pieces: Uint8Array[] = [];
      for await (const piece of blobs.stream(digest, start, start + limits.possessionBytesMax))
        pieces.push(piece);
      return { digest, bytes: Buffer.concat(pieces), start, at };
    } catch {
      // This host lacks the content itself. It fetches the blob and asks no mirror for it.
      this.#parts.content.wantBlob({ digest, size });
      return undefined;
    }
  }
}

/** The height that a mirror claims to serve; `undefined` if it does not answer, or if another host does. */
async function heightOf(
  { url, key }: SignedRecord,
  by: { readonly signal: AbortSignal; readonly reach: Reach },
): Promise<number | undefined> {
  const asked = askFields(`${url}/.smalti/status.json`, { timeoutMs, ...by });
  const { nodeKey, height } = await asked.catch((): Fields => ({}));
  return nodeKey === key && isNatural(height) ? height : undefined;
}
