import { randomBytes } from "node:crypto";
import { CodedError, limits, messageOf, Prng } from "../../../core/base/index.ts";
import { sha256 } from "../../../core/crypto/index.ts";
import { drawFile } from "../../../core/durability/index.ts";
import { lookup, MirroredSet, MissingNodeError } from "../../../core/mirror/index.ts";
import type { Trust } from "../../../core/proof/index.ts";
import type { BlobStore } from "../../../io/ports/index.ts";
import { every, type Service } from "../../shared/async/index.ts";
import { readAll } from "../../shared/http/index.ts";
import {
  decodeRecord,
  type ReadRecord,
  readNodeRecord,
  walkPath,
} from "../../shared/static-layout/index.ts";
import type { SizedFile, TakedownFilter } from "../content/index.ts";
import type { Archive } from "../store/index.ts";
import type { Log } from "../telemetry/index.ts";
import type { StaticMirrors, StaticStanding } from "./static-mirrors.ts";
import { fetchSample, fetchStaticHead, fileUrl, type StaticHead } from "./static-requests.ts";

const headEveryMs = 30_000;
const filesPerAudit = 4;
const sampleBytes = limits.packedBlobBytesMax;
const faultLengthMax = 300;

interface AuditorDeps {
  readonly mirrors: StaticMirrors;
  readonly trust: Trust;
  readonly archive: Archive;
  readonly blobs: BlobStore;
  readonly takedowns: TakedownFilter;
  readonly everyS: number;
  readonly log: Log;
}

/** What the auditor remembers about one mirror. */
interface Audit {
  readonly url: string;
  last?: StaticStanding;
  dueMs: number;
  /** The file that failed. Until it is right, a lucky sample does not clear the mirror. */
  suspect?: SizedFile | undefined;
}

/**
 * Verifies the heads of static mirrors, and samples their files and metadata. Such a mirror signs nothing, and may be
 * in the middle of an rsync, so a failure only suspends its use.
 */
export class StaticAuditor implements Service {
  readonly #deps: AuditorDeps;
  #running: Promise<unknown> | undefined;

  constructor(deps: AuditorDeps) {
    this.#deps = deps;
  }

  start(signal: AbortSignal): void {
    const { mirrors, everyS } = this.#deps;
    signal.addEventListener("abort", () => mirrors.stop(), { once: true });
    const watch = async (url: string): Promise<void> => {
      const audit: Audit = { url, dueMs: 0 };
      await this.#poll(audit);
      await every(Math.min(headEveryMs, everyS * 1000), signal, () => this.#poll(audit));
    };
    this.#running = Promise.all(mirrors.urls.map(watch));
  }

  async stop(): Promise<void> {
    await this.#running;
  }

  async #poll(audit: Audit): Promise<void> {
    const { mirrors, trust, log } = this.#deps;
    const { url, last } = audit;
    let head: StaticHead | undefined;
    try {
      head = await fetchStaticHead(url, trust, mirrors.signal);
      const isDue =
        !last?.isSampled || last.head?.trees !== head.trees || performance.now() >= audit.dueMs;
      audit.last = {
        head,
        fault: undefined,
        isSampled: !isDue || (await this.#sample(audit, head)),
      };
    } catch (error) {
      if (mirrors.signal.aborted) return;
      const fault = `failed its audit: ${messageOf(error)}`.slice(0, faultLengthMax);
      if (last?.fault === undefined) log.warn({ url, reason: fault }, "not using a static mirror");
      audit.last = { head, fault, isSampled: false };
    }
    mirrors.record(url, audit.last);
  }

  /** Returns false if this host lacks the directories of the mirror's height. */
  async #sample(audit: Audit, head: StaticHead): Promise<boolean> {
    const files = this.#draw(head, audit.suspect);
    if (files === undefined) return false;
    for (const file of files) {
      audit.suspect = file;
      await this.#checkContent(fileUrl(audit.url, file), file);
      await this.#checkMetadata(head, file);
    }
    audit.suspect = undefined;
    audit.dueMs = performance.now() + this.#deps.everyS * 1000;
    return true;
  }

  #draw(
    { trees, exported }: StaticHead,
    suspect: SizedFile | undefined,
  ): readonly SizedFile[] | undefined {
    const {
      archive: { directories },
      takedowns,
    } = this.#deps;
    if (exported.length === 0) return [];
    const options = {
      holding: new MirroredSet(exported),
      random: new Prng(randomBytes(4).readUInt32BE()),
    };
    try {
      const drawn = Array.from({ length: filesPerAudit }, () =>
        drawFile(directories, trees, options),
      );
      return [suspect, ...drawn].flatMap((at) => {
        if (at === undefined || !exported.includes(at.tree)) return [];
        const entry = lookup(directories, trees, [at.tree, ...at.path.split("/")]);
        if (entry?.kind !== "file" || entry.size === 0) return [];
        const file = { tree: at.tree, path: at.path, digest: entry.digest, size: entry.size };
        return takedowns.mayBeErased(file) ? [] : [file];
      });
    } catch (error) {
      if (error instanceof MissingNodeError) return undefined;
      throw error;
    }
  }

  /** Checks a small file by its digest, and a range of a large one against this host's copy, if it has one. */
  async #checkContent(url: string, { digest, size }: SizedFile): Promise<void> {
    const { blobs, mirrors } = this.#deps;
    const start = sampleBytes * Math.floor((Math.random() * size) / sampleBytes);
    const length = Math.min(sampleBytes, size - start);
    const sample = await fetchSample(url, { start, length }, mirrors.signal);
    const isRight =
      length === size
        ? sha256(sample.bytes) === digest
        : await readAll(
            blobs.stream(digest, sample.start, sample.start + length),
            length,
            url,
          ).then(
            (own) => own.equals(sample.bytes),
            () => sample.bytes.length === length,
          );
    if (!isRight || (sample.size ?? size) !== size)
      throw new CodedError("WRONG_BYTES", `${url} does not match the mirror's head`);
  }

  async #checkMetadata(
    { trees, layout, metadata }: StaticHead,
    { tree, path }: SizedFile,
  ): Promise<void> {
    if (trees === undefined) return;
    const { signal } = this.#deps.mirrors;
    const read: ReadRecord = async ([pack, start, length]) => {
      const { bytes } = await fetchSample(`${metadata}/packs/${pack}`, { start, length }, signal);
      return decodeRecord(new Uint8Array(bytes));
    };
    await walkPath((at) => readNodeRecord(read, at), { root: trees, ref: layout.nodes }, [
      tree,
      ...path.split("/"),
    ]);
  }
}
