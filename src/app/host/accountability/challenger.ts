import { randomBytes } from "node:crypto";
import {
  encodeEvidence,
  isPossessionSigned,
  judge,
  possessionAnswer,
} from "../../../core/accountability/index.ts";
import {
  type Digest,
  fromBase64,
  isDigest,
  isPublicKey,
  Prng,
  type PublicKey,
} from "../../../core/base/index.ts";
import type { Network } from "../../../core/committee/index.ts";
import type { Verifier } from "../../../core/crypto/index.ts";
import type { EncodedChanges } from "../../../core/mirror/index.ts";
import type { BlobStore } from "../../../io/ports/index.ts";
import { runInSlices } from "../../shared/async/index.ts";
import { askFields, type Fields, type Reach } from "../../shared/http/index.ts";
import type { Log, Metrics } from "../telemetry/index.ts";

/** Shortest time between two challenges after publications, milliseconds. */
const everyMs = 1000;
/** Largest blob that a challenge after a publication asks for, bytes: the proof of a wrong answer contains the blob. */
const contentBytesMax = 2048;
const timeoutMs = 5000;

export interface ChallengerParts {
  readonly network: Network;
  readonly verifier: Verifier;
  readonly metrics: Metrics;
  readonly log: Log;
  readonly store: { readonly blobs: BlobStore };
  readonly neighbours: { readonly reach: Reach };
}

/** A host to challenge, and its name in metrics. Only answers with its own key count as right. */
interface Challenged {
  readonly name: string;
  readonly http: string;
  readonly nodeKey: PublicKey;
}

/** The content that a challenge asks for: a whole blob, or a part of a large one. */
export interface Question {
  readonly digest: Digest;
  /** These bytes, as this host has them. */
  readonly bytes: Uint8Array;
  /** Offset of the part; `undefined` for a whole blob. */
  readonly start?: number;
  /** Height and path of the file. A host that should have it and lacks it then searches for missing content. */
  readonly at?: { readonly height: number; readonly path: string };
}

/** The result of a challenge. Only `wrong` proves anything. */
export type Answered =
  | { readonly result: "right" }
  | { readonly result: "unanswered" }
  | { readonly result: "wrong"; readonly proof: Uint8Array };

/**
 * Challenges hosts to prove that they have what they claim, by a hash that only the content yields. A wrong answer
 * convicts. No answer proves nothing, and is counted.
 */
export class Challenger {
  readonly #parts: ChallengerParts;
  readonly #random = new Prng(randomBytes(4).readUInt32BE(0));
  #lastMs = Number.NEGATIVE_INFINITY;

  constructor(parts: ChallengerParts) {
    this.#parts = parts;
  }

  /**
   * Challenges one of the hosts for a random file in the change list of a published update. Returns the proof if the
   * answer is wrong.
   */
  async onPublished(
    changes: EncodedChanges,
    hosts: readonly Challenged[],
  ): Promise<Uint8Array | undefined> {
    const nowMs = performance.now();
    const host = hosts[this.#random.below(Math.max(1, hosts.length))];
    if (host === undefined || nowMs < this.#lastMs + everyMs) return undefined;
    this.#lastMs = nowMs;
    const content = await this.#contentOf(changes);
    const answered = content && (await this.ask(host, content));
    return answered?.result === "wrong" ? answered.proof : undefined;
  }

  /** A random small file of the update. */
  async #contentOf(changes: EncodedChanges): Promise<Question | undefined> {
    const list = await runInSlices(changes.read());
    if (!list.ok) return undefined;
    const { blobs } = this.#parts.store;
    const small: Digest[] = [];
    for (const { leaf } of list.value.changes)
      if (leaf?.kind === "file" && leaf.size <= contentBytesMax) small.push(leaf.digest);
    const digest = small[this.#random.below(Math.max(1, small.length))];
    const bytes = digest && (await blobs.read(digest).catch(() => undefined));
    return digest === undefined || bytes === undefined ? undefined : { digest, bytes };
  }

  /** Challenges a host. A challenge that `signal` cancels is not counted. */
  async ask(host: Challenged, question: Question, signal?: AbortSignal): Promise<Answered> {
    const { metrics, log } = this.#parts;
    const answering = this.#answerOf(host, question, signal);
    const answered = await answering.catch((error: unknown): Answered => {
      log.debug({ host: host.name, reason: String(error) }, "a challenge was not answered");
      return { result: "unanswered" };
    });
    if (signal?.aborted !== true)
      metrics.challenges.inc({ host: host.name, result: answered.result });
    return answered;
  }

  async #answerOf(
    { http, nodeKey }: Challenged,
    question: Question,
    signal: AbortSignal | undefined,
  ): Promise<Answered> {
    const { digest, bytes, start, at } = question;
    const nonce = randomBytes(32).toString("hex") as Digest;
    const asked = new URLSearchParams({ nonce });
    if (start !== undefined) asked.set("bytes", `${start}-${start + bytes.length}`);
    if (at !== undefined) asked.set("at", `${at.height}/${at.path}`);
    const said = await askFields(`${http}/.smalti/v1/possession/${digest}?${asked}`, {
      ...{ timeoutMs, reach: this.#parts.neighbours.reach },
      ...(signal === undefined ? {} : { signal }),
    });
    // An answer under another key would convict that key, and let this host go free.
    if (said["key"] !== nodeKey) return { result: "unanswered" };
    // A wrong answer about a part proves nothing to others. It counts as no answer.
    const judged = start === undefined ? this.#judge({ digest, bytes, nonce }, said) : undefined;
    if (judged instanceof Uint8Array) return { result: "wrong", proof: judged };
    const isRight = said["answer"] === possessionAnswer(nonce, bytes);
    return { result: isRight && judged !== false ? "right" : "unanswered" };
  }

  /** Returns the proof of a wrong answer, false for one without a valid signature, true for a right one. */
  #judge(
    { digest, bytes, nonce }: Question & { readonly nonce: Digest },
    { key, answer, signature: text }: Fields,
  ): Uint8Array | boolean {
    const { network, verifier } = this.#parts;
    const signature = typeof text === "string" ? fromBase64(text) : undefined;
    if (!isPublicKey(key) || !isDigest(answer) || signature?.length !== 64) return false;
    const claim = { group: network.group, key, content: digest, nonce, answer, signature };
    if (!isPossessionSigned(claim, verifier)) return false;
    const proof = encodeEvidence(network, { kind: "false-possession", claim, content: bytes });
    return judge(proof, { network, verifier }).ok ? proof : true;
  }
}
