import { randomBytes } from "node:crypto";
import { type Digest, limits, Prng } from "../../../core/base/index.ts";
import type { SignedRecord } from "../../../core/broadcast/index.ts";
import type { Network } from "../../../core/committee/index.ts";
import { type AuditOutcome, type DrawnFile, drawFile } from "../../../core/durability/index.ts";
import { MirroredSet } from "../../../core/mirror/index.ts";
import type { LoadedKey } from "../../../io/files/index.ts";
import type { BlobStore } from "../../../io/ports/index.ts";
import { call, statusEndpoint } from "../../shared/api/index.ts";
import { every, type Service } from "../../shared/async/index.ts";
import type { SsrfGuard } from "../../shared/http/index.ts";
import type { Config } from "../config/index.ts";
import type { ContentFetcher } from "../content/index.ts";
import type { Neighbours } from "../discovery/index.ts";
import type { WriterRole } from "../loop/index.ts";
import type { ContentManager } from "../retention/index.ts";
import type { Archive } from "../store/index.ts";
import type { Heads } from "../sync/index.ts";
import type { Log } from "../telemetry/index.ts";
import type { ChallengeContent, Challenger } from "./challenger.ts";

/** Interval at which the writer polls for mirrors whose audit is due, milliseconds. */
const pollEveryMs = 1000;
const mirrorsAtOnce = 4;
/** Most files that one audit challenges. */
const filesAtOnce = 4;
const timeoutMs = 5000;

interface AuditorDeps {
  readonly network: Network;
  readonly nodeKey: LoadedKey;
  readonly config: Pick<Config, "durability">;
  readonly neighbours: Neighbours;
  readonly store: { readonly blobs: BlobStore };
  readonly archive: Archive;
  readonly heads: Heads;
  readonly content: ContentManager;
  readonly fetcher: Pick<ContentFetcher, "lists">;
  readonly challenger: Challenger;
  readonly writer: Pick<WriterRole, "push">;
  readonly log: Log;
}

/**
 * Audits all mirrors that a writer knows: challenges each for random files among those that it claims to hold. The
 * results go into this writer's audit report, and a wrong response convicts the mirror.
 */
export class Auditor implements Service {
  readonly #deps: AuditorDeps;
  readonly #random = new Prng(randomBytes(4).readUInt32BE(0));
  #running: Promise<unknown> | undefined;

  constructor(deps: AuditorDeps) {
    this.#deps = deps;
  }

  start(signal: AbortSignal): void {
    const lane = (): Promise<void> => every(pollEveryMs, signal, () => this.#auditNext(signal));
    this.#running = Promise.all(Array.from({ length: mirrorsAtOnce }, lane));
  }

  async stop(): Promise<void> {
    await this.#running;
  }

  /** Challenges another writer to prove that it has the content of a new height. */
  async onPublished(changes: Digest): Promise<void> {
    const { network, nodeKey, fetcher, challenger, writer, log } = this.#deps;
    const others = network.writers.filter((member) => member.nodeKey !== nodeKey.publicKey);
    try {
      const list = await fetcher.lists.read(changes);
      const wire = await challenger.onPublished(list, others);
      if (wire !== undefined) writer.push({ type: "evidence", wire });
    } catch (error) {
      log.debug({ reason: String(error) }, "cannot challenge another writer");
    }
  }

  /** Audits the next mirror. The signal cancels the audit, because a mirror may respond arbitrarily slowly. */
  async #auditNext(signal: AbortSignal): Promise<void> {
    const { neighbours, archive, log, nodeKey } = this.#deps;
    const { roll } = neighbours;
    const record = roll?.takeDue(Date.now() / 1000);
    if (roll === undefined || record === undefined) return;
    const { key } = record;
    try {
      if (archive.isAvoided(key)) return roll.forget(key);
      const isOwn = key === nodeKey.publicKey;
      const outcome = isOwn ? this.#ownOutcome() : await this.#audit(record, signal);
      // A cancelled audit says nothing about the mirror.
      if (signal.aborted) return;
      if (outcome === "convicted") roll.forget(key);
      else roll.recordOutcome(key, outcome, Math.floor(Date.now() / 1000));
    } catch (error) {
      log.warn({ url: record.url, reason: String(error) }, "a mirror could not be audited");
    }
  }

  /** The result for this writer itself. It counts as one report among those of all writers. */
  #ownOutcome(): AuditOutcome {
    return this.#deps.content.isComplete ? "right" : "missing";
  }

  async #audit(record: SignedRecord, signal: AbortSignal): Promise<AuditOutcome | "convicted"> {
    const { network, neighbours, challenger, writer: self } = this.#deps;
    const { key, url: http } = record;
    const { ssrfGuard } = neighbours;
    const height = await fetchHeight(record, { signal, ssrfGuard });
    if (height === undefined) return "unreachable";
    if (height < this.#expectedHeight) return "missing";
    const writer = network.writers.find(({ nodeKey }) => nodeKey === key);
    const host = { name: writer?.name ?? "a reader", http, nodeKey: key };
    const challenges = await this.#createChallenges(record, height);
    if (challenges.length === 0) return "nothing to audit";
    for (const challenge of challenges) {
      const outcome = await challenger.challenge(host, challenge, signal);
      if (outcome.result === "unanswered") return "missing";
      if (outcome.result !== "wrong") continue;
      self.push({ type: "evidence", wire: outcome.proof });
      return "convicted";
    }
    return "right";
  }

  /**
   * Challenges for files that the mirror must have: from the height that it serves, and from past heights if it claims
   * to keep all.
   */
  async #createChallenges(
    { trees, from }: SignedRecord,
    servedHeight: number,
  ): Promise<readonly ChallengeContent[]> {
    const holding = new MirroredSet(trees);
    const newest = Math.min(servedHeight, this.#deps.heads.servedHeight);
    const challenges: ChallengeContent[] = [];
    for (let i = 0; i < filesAtOnce; i++) {
      const isPast = from <= 1 && i % 2 === 1;
      const height = isPast ? 1 + this.#random.below(newest) : newest;
      const file = this.#drawFile(height, holding);
      const challenge = file && (await this.#createChallenge(file, height));
      if (challenge !== undefined) challenges.push(challenge);
    }
    return challenges;
  }

  /** The height that every mirror should serve by now: the one that was newest an audit interval ago. */
  get #expectedHeight(): number {
    const { archive, config, heads } = this.#deps;
    const beforeMs = Date.now() - config.durability.audit_every_s * 1000;
    return archive.heightAt(beforeMs, heads.servedHeight);
  }

  #drawFile(height: number, holding: MirroredSet): DrawnFile | undefined {
    const { archive, content } = this.#deps;
    if (height < 1 || !content.retainer.keeps(height)) return undefined;
    const options = { holding, random: this.#random };
    const drawn = drawFile(archive.directories, archive.height(height)?.trees, options);
    const { takedowns } = content.retainer;
    const file = drawn && { ...drawn, digest: drawn.file.digest };
    if (file === undefined || takedowns.isTakenDown(file)) return undefined;
    // After a lift, mirrors can fetch what this host still has.
    return this.#deps.store.blobs.has(file.digest) || !takedowns.mayBeErased(file)
      ? drawn
      : undefined;
  }

  /**
   * Creates a challenge for the whole of a small file, or for a random range of a large one, which only a host with the
   * whole file is sure to have.
   */
  async #createChallenge(
    { tree, path, file }: DrawnFile,
    height: number,
  ): Promise<ChallengeContent | undefined> {
    const { blobs } = this.#deps.store;
    const { digest, size } = file;
    const at = { height, path: `${tree}/${path}` };
    try {
      if (size <= limits.packedBlobBytesMax) return { digest, bytes: await blobs.read(digest), at };
      const start = this.#random.below(size - limits.possessionBytesMax);
      const chunks: Uint8Array[] = [];
      for await (const chunk of blobs.stream(digest, start, start + limits.possessionBytesMax))
        chunks.push(chunk);
      return { digest, bytes: Buffer.concat(chunks), start, at };
    } catch {
      // This host lacks the content itself. That of a past height may have been dropped everywhere before it joined.
      if (height === this.#deps.heads.servedHeight)
        this.#deps.content.repairs.request({ digest, size });
      return undefined;
    }
  }
}

/**
 * Fetches the height that a mirror claims to serve; `undefined` if it does not respond, or if a different host does.
 */
async function fetchHeight(
  { url, key }: SignedRecord,
  options: { readonly signal: AbortSignal; readonly ssrfGuard: SsrfGuard },
): Promise<number | undefined> {
  const status = await call(url, statusEndpoint, {}, { timeoutMs, ...options }).catch(
    () => undefined,
  );
  return status?.nodeKey === key ? status.height : undefined;
}
