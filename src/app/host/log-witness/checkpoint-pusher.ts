import { readFile, rm } from "node:fs/promises";
import { join } from "node:path";
import { defined, toBase64 } from "../../../core/base/index.ts";
import { consistencyProof, leaseOf, readNote, type Verifier } from "../../../core/crypto/index.ts";
import {
  findCosignature,
  type LogWitness,
  verifyWitnessedLog,
  type WitnessedLogProof,
} from "../../../core/log-witness/index.ts";
import { replaceFile } from "../../../io/files/index.ts";
import type { LogWitnessRow } from "../../shared/api/index.ts";
import { parseJsonObject } from "../../shared/http/index.ts";
import type { Archive } from "../store/index.ts";
import type { Log } from "../telemetry/index.ts";
import { addCheckpoint, type Submission } from "./add-checkpoint.ts";

/** An unchanged checkpoint is cosigned again after this long, so that clients see a recent time. */
const renewMs = 300_000;
const retryMs = { first: 500, max: 60_000 };
/** Requests in a row while other hosts advance the same witness. */
const conflictsMax = 4;
/** Earlier failures are not logged: it is normal that another host is briefly ahead. */
const quietFailures = 2;

const registration = "give its operator the output of: smalti key show NAME --as log";
const refusals: Readonly<Record<number, string>> = {
  403: `the witness does not accept the log's key; ${registration}`,
  404: `the witness does not know this log; ${registration}`,
};

export interface PusherDeps {
  readonly origin: string;
  /** Least time between two submissions. */
  readonly minIntervalMs: number;
  readonly archive: Archive;
  readonly verifier: Verifier;
  readonly dataDirectory: string;
  readonly log: Log;
  /** Returns the newest checkpoint that the log's own key signed, with that signature first. */
  readonly signedCheckpoint: () => string | undefined;
}

interface Signed {
  readonly size: number;
  readonly body: string;
  readonly note: string;
}

/** Keeps one witness up to date, and stores its newest cosignature. */
export class CheckpointPusher {
  readonly #deps: PusherDeps;
  readonly #witness: LogWitness & { readonly url: string };
  readonly #file: string;
  #cosigned: WitnessedLogProof | undefined;
  #problem: string | undefined;
  /** The log size that the witness last reported. */
  #oldSize = 0;
  #failures = 0;
  /** When to retry or renew, by the monotonic clock. */
  #dueMs = 0;
  #notBeforeMs = 0;

  constructor(witness: LogWitness & { readonly url: string }, deps: PusherDeps) {
    this.#witness = witness;
    this.#deps = deps;
    this.#file = join(deps.dataDirectory, `log-witness-${witness.key}.json`);
  }

  get row(): LogWitnessRow {
    const { name, key } = this.#witness;
    return { ...this.#cosigned, name, key, problem: this.#problem ?? this.#timeProblem() };
  }

  /** Clients judge a cosignature by its time, which the witness chooses. */
  #timeProblem(): string | undefined {
    if (this.#cosigned === undefined) return undefined;
    const ageMs = Date.now() - 1000 * leaseOf(this.#cosigned.checkpoint, 1);
    if (ageMs > -renewMs && ageMs < 3 * renewMs + this.#deps.minIntervalMs) return undefined;
    return `its last cosignature is dated ${Math.round(Math.abs(ageMs) / 1000)} s ${ageMs > 0 ? "ago" : "ahead"}; compare its clock with that of this host`;
  }

  /** Loads the stored cosignature. The next request replaces a missing or damaged one. */
  async restore(): Promise<void> {
    const stored: object =
      parseJsonObject(await readFile(this.#file, "utf8").catch(() => "")) ?? {};
    if (verifyWitnessedLog(stored, { ...this.#deps, key: this.#witness.key }) !== undefined)
      this.#cosigned = stored as WitnessedLogProof;
  }

  /** Sends the newest checkpoint if that is due. */
  async poll(signal: AbortSignal): Promise<void> {
    const signed = this.#newest();
    if (typeof signed === "string") {
      if (signed !== this.#problem) this.#warn(signed);
      this.#problem = signed;
      return;
    }
    const isNew = this.#failures === 0 && signed.size !== this.#oldSize;
    if (performance.now() < Math.max(this.#notBeforeMs, isNew ? 0 : this.#dueMs)) return;
    // Clients can fetch tiles only of the certified log.
    if (signed.size > (this.#deps.archive.certified()?.due.size ?? 0)) return;
    const problem = await this.#push(signed, signal).catch(
      (error: NodeJS.ErrnoException) =>
        `cannot fetch or store a cosignature (${error.code ?? error.name})`,
    );
    if (!signal.aborted) this.#record(problem);
  }

  #record(problem: string | undefined): void {
    const waitMs =
      problem === undefined ? renewMs : Math.min(retryMs.max, retryMs.first * 2 ** this.#failures);
    this.#notBeforeMs = performance.now() + this.#deps.minIntervalMs;
    this.#dueMs = performance.now() + waitMs;
    this.#failures = problem === undefined ? 0 : this.#failures + 1;
    this.#problem = problem;
    if (problem !== undefined && this.#failures > quietFailures) this.#warn(problem);
  }

  #warn(reason: string): void {
    this.#deps.log.warn({ witness: this.#witness.name, reason }, "a log witness has not cosigned");
  }

  /** Returns the checkpoint to send, or why there is none. */
  #newest(): Signed | string {
    const note = this.#deps.signedCheckpoint() ?? "";
    const parsed = readNote(note);
    if (!parsed.ok)
      return "the log has no signed checkpoint yet; it needs: smalti key sign NAME --log";
    const { size, epoch } = parsed.value.checkpoint;
    if (epoch > 0)
      return "witnesses need a checkpoint of protocol version 4; run smalti epoch upgrade, end the epoch, and publish an update";
    const [body = "", signatures = ""] = note.split("\n\n");
    return { size, body, note: `${body}\n\n${signatures.split("\n")[0]}\n` };
  }

  /** Returns the problem, if the witness does not cosign. */
  async #push(signed: Signed, signal: AbortSignal): Promise<string | undefined> {
    const { size } = signed;
    for (let i = 0; i < conflictsMax; i++) {
      const submission = this.#submission(signed);
      const { oldSize } = submission;
      const { status, text } = await addCheckpoint(this.#witness.url, submission, signal);
      if (status === 200) return this.#accept(signed, text);
      const reported = reportedSize(status, text);
      if (isFork(status, reported, { oldSize, size })) return this.#onFork(oldSize);
      if (reported === undefined)
        return refusals[status] ?? `the witness responded with HTTP ${status}`;
      this.#oldSize = reported;
      if (reported > size) break;
    }
    return `the witness reports ${this.#oldSize} leaves, and this host sent ${size}: it lags behind other hosts, or was restored from a backup`;
  }

  /** A witness that was ahead is asked for its size again. */
  #submission({ size, note }: Signed): Submission {
    const oldSize = this.#oldSize > size ? 0 : this.#oldSize;
    const proof = oldSize === 0 ? [] : consistencyProof(oldSize, size, this.#deps.archive.hashes);
    return { oldSize, proof, note };
  }

  async #accept({ size, body }: Signed, lines: string): Promise<string | undefined> {
    const { archive } = this.#deps;
    const found = findCosignature(`${body}\n\n${lines}`, { ...this.#deps, key: this.#witness.key });
    if (found === undefined)
      return "the response has no valid cosignature; check the witness's key in the policy";
    const leaf = toBase64(defined(archive.leaf(size - 1), "the last leaf of a certified log"));
    const cosigned = { checkpoint: found.note, leaf, proof: archive.inclusion(size - 1, size) };
    await replaceFile(this.#file, JSON.stringify(cosigned));
    this.#cosigned = cosigned;
    this.#oldSize = size;
    return undefined;
  }

  /** Withdraws the last cosignature, so that clients fail instead of staying at the state before the fork. */
  async #onFork(oldSize: number): Promise<string> {
    this.#cosigned = undefined;
    await rm(this.#file, { force: true });
    return `the witness refuses this log as a fork of the ${oldSize} leaves that it has cosigned; see docs/guides/log-witnesses.md`;
  }
}

const reportedSize = (status: number, text: string): number | undefined =>
  status === 409 && /^\d{1,15}\n?$/.test(text) ? Number(text) : undefined;

/** Whether a response refuses a checkpoint as inconsistent. A witness with another root of that size may name no size. */
function isFork(
  status: number,
  reported: number | undefined,
  { oldSize, size }: { readonly oldSize: number; readonly size: number },
): boolean {
  return status === 422 || (status === 409 && (reported ?? size) === oldSize);
}
