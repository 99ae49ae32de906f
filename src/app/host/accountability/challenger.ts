import { randomBytes } from "node:crypto";
import {
  encodeEvidence,
  isPossessionSigned,
  judge,
  possessionHash,
} from "../../../core/accountability/index.ts";
import { type Digest, Prng, type PublicKey } from "../../../core/base/index.ts";
import type { Network } from "../../../core/committee/index.ts";
import type { Verifier } from "../../../core/crypto/index.ts";
import type { EncodedChanges } from "../../../core/mirror/index.ts";
import type { BlobStore } from "../../../io/ports/index.ts";
import { call, type PossessionReply, possessionEndpoint } from "../../shared/api/index.ts";
import { runInSlices } from "../../shared/async/index.ts";
import type { SsrfGuard } from "../../shared/http/index.ts";
import type { Log, Metrics } from "../telemetry/index.ts";

/** Shortest time between two challenges after publications, milliseconds. */
const intervalMinMs = 1000;
/** Largest blob that is challenged after a publication, bytes: the proof of a wrong response contains the blob. */
const contentBytesMax = 2048;
const timeoutMs = 5000;

export interface ChallengerDeps {
  readonly network: Network;
  readonly verifier: Verifier;
  readonly metrics: Metrics;
  readonly log: Log;
  readonly store: { readonly blobs: BlobStore };
  readonly neighbours: { readonly ssrfGuard: SsrfGuard };
}

/** A host to challenge, and its name in metrics. Only a response under its own key counts as right. */
interface ChallengedHost {
  readonly name: string;
  readonly http: string;
  readonly nodeKey: PublicKey;
}

/** The content that a challenge covers: a whole blob, or a range of a large one. */
export interface ChallengeContent {
  readonly digest: Digest;
  /** The expected bytes, from this host's store. */
  readonly bytes: Uint8Array;
  /** Offset of the range; `undefined` for a whole blob. */
  readonly start?: number;
  /** Height and path of the file. A host that should have it and lacks it then searches for missing content. */
  readonly at?: { readonly height: number; readonly path: string };
}

/** The result of a challenge. Only `wrong` proves anything. */
export type ChallengeOutcome =
  | { readonly result: "right" }
  | { readonly result: "unanswered" }
  | { readonly result: "wrong"; readonly proof: Uint8Array };

/**
 * Challenges hosts to prove possession of content, by a hash over a nonce and the content. A wrong response convicts
 * the host. A missing response proves nothing, and is only counted.
 */
export class Challenger {
  readonly #deps: ChallengerDeps;
  readonly #random = new Prng(randomBytes(4).readUInt32BE(0));
  #lastMs = Number.NEGATIVE_INFINITY;

  constructor(deps: ChallengerDeps) {
    this.#deps = deps;
  }

  /**
   * Challenges one of the hosts for a random file in the change list of a published update. Returns the proof if the
   * response is wrong.
   */
  async onPublished(
    changes: EncodedChanges,
    hosts: readonly ChallengedHost[],
  ): Promise<Uint8Array | undefined> {
    const nowMs = performance.now();
    const host = hosts[this.#random.below(Math.max(1, hosts.length))];
    if (host === undefined || nowMs < this.#lastMs + intervalMinMs) return undefined;
    this.#lastMs = nowMs;
    const content = await this.#pickSmallFile(changes);
    const outcome = content && (await this.challenge(host, content));
    return outcome?.result === "wrong" ? outcome.proof : undefined;
  }

  /** Picks a random small file of the update. */
  async #pickSmallFile(changes: EncodedChanges): Promise<ChallengeContent | undefined> {
    const list = await runInSlices(changes.read());
    if (!list.ok) return undefined;
    const { blobs } = this.#deps.store;
    const small: Digest[] = [];
    for (const { leaf } of list.value.changes)
      if (leaf?.kind === "file" && leaf.size <= contentBytesMax) small.push(leaf.digest);
    const digest = small[this.#random.below(Math.max(1, small.length))];
    const bytes = digest && (await blobs.read(digest).catch(() => undefined));
    return digest === undefined || bytes === undefined ? undefined : { digest, bytes };
  }

  /** Challenges a host. A challenge that `signal` cancels is not counted. */
  async challenge(
    host: ChallengedHost,
    challenge: ChallengeContent,
    signal?: AbortSignal,
  ): Promise<ChallengeOutcome> {
    const { metrics, log } = this.#deps;
    const request = this.#send(host, challenge, signal);
    const outcome = await request.catch((error: unknown): ChallengeOutcome => {
      log.debug({ host: host.name, reason: String(error) }, "no response to a challenge");
      return { result: "unanswered" };
    });
    if (signal?.aborted !== true)
      metrics.challenges.inc({ host: host.name, result: outcome.result });
    return outcome;
  }

  async #send(
    { http, nodeKey }: ChallengedHost,
    challenge: ChallengeContent,
    signal: AbortSignal | undefined,
  ): Promise<ChallengeOutcome> {
    const { digest, bytes, start, at } = challenge;
    const nonce = randomBytes(32).toString("hex") as Digest;
    const part = start === undefined ? undefined : ([start, start + bytes.length] as const);
    const options = {
      timeoutMs,
      ssrfGuard: this.#deps.neighbours.ssrfGuard,
      ...(signal === undefined ? {} : { signal }),
    };
    const response = await call(http, possessionEndpoint, { digest, nonce, part, at }, options);
    // A response under another key would convict that key instead of the challenged host.
    if (response.key !== nodeKey) return { result: "unanswered" };
    // A wrong response for a range proves nothing to third parties. It counts as no response.
    const verdict =
      start === undefined ? this.#judge({ digest, bytes, nonce }, response) : undefined;
    if (verdict instanceof Uint8Array) return { result: "wrong", proof: verdict };
    const isRight = response.answer === possessionHash(nonce, bytes);
    return { result: isRight && verdict !== false ? "right" : "unanswered" };
  }

  /** Returns the proof if the response is wrong, false if it has no valid signature, and true if it is right. */
  #judge(
    { digest, bytes, nonce }: ChallengeContent & { readonly nonce: Digest },
    { key, answer, signature }: PossessionReply,
  ): Uint8Array | boolean {
    const { network, verifier } = this.#deps;
    if (key === undefined || answer === undefined || signature?.length !== 64) return false;
    const claim = { group: network.group, key, content: digest, nonce, answer, signature };
    if (!isPossessionSigned(claim, verifier)) return false;
    const proof = encodeEvidence(network, { kind: "false-possession", claim, content: bytes });
    return judge(proof, { network, verifier }).ok ? proof : true;
  }
}
