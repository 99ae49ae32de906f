import { CodedError, type Digest, hasCode } from "../../../core/base/index.ts";
import { read, type Shape } from "../../../core/codec/index.ts";
import type { Network } from "../../../core/committee/index.ts";
import type { Verifier } from "../../../core/crypto/index.ts";
import { type QuorumSystem, thresholdSystem } from "../../../core/quorum/index.ts";
import {
  decodeReply,
  encodeRequest,
  isResponseTo,
  isStatementSigned,
  type RegisterReply,
  type RegisterRequest,
} from "../../../core/register/index.ts";
import { PeerBackoff } from "../../shared/http/index.ts";
import { callQuorum } from "./quorum-call.ts";
import { pause, type RegisterServerAddress, type RegisterTransport } from "./transport.ts";

/** Identifies a request to the servers of one epoch. */
export interface QuorumRequestContext {
  readonly network: Network;
  readonly nonce: Digest;
}

/** How to build a request and verify its replies. `verify` returns `undefined` for an invalid reply. */
interface RequestSpec<T> {
  readonly request: (tag: Pick<RegisterRequest, "epoch" | "nonce">) => RegisterRequest;
  readonly verify: (
    reply: RegisterReply,
    context: QuorumRequestContext,
    wire: Uint8Array,
  ) => T | undefined;
  /** Whether the request goes to all servers, not only to a quorum. */
  readonly isForAll?: boolean;
  /** Long poll: servers respond once they hold a record other than `known`, or after this time. */
  readonly waitMs?: number;
  readonly known?: Digest;
  /** The nonce of a third party that will verify the responses. */
  readonly nonce?: Digest;
}

/** The responses of a quorum of one epoch. */
export interface QuorumResponses<T> extends QuorumRequestContext {
  readonly responses: ReadonlyMap<number, T>;
}

/** The request's epoch has ended. The request is repeated in the next one. */
class EpochOver extends Error {}

/** Transient faults: a server is starting, or enters an epoch a moment before or after the others. Bound: constant. */
const transientCodes: ReadonlySet<string> = new Set([
  "BEHIND",
  "OTHER_EPOCH",
  "NOT_A_WRITER",
  "NOT_READY",
  "BUSY",
  "STOPPED",
  "HTTP",
]);
const retryMs = 100;
/** For this long, a server that responded late is tried after all others, milliseconds. */
const lateBackoffMs = 10_000;
const hedgeMs = 150;

/** Sends requests to quorums of the network's current committee. Responses from two epochs never count together. */
export class CommitteeClient {
  readonly transport: RegisterTransport;
  readonly verifier: Verifier;
  readonly #timeoutMs: number;
  readonly #graceMs: number;
  readonly #lateServers: PeerBackoff;

  constructor(options: {
    readonly transport: RegisterTransport;
    readonly verifier: Verifier;
    readonly timeoutMs: number;
    readonly graceMs: number;
    readonly nowMs: () => number;
  }) {
    this.transport = options.transport;
    this.verifier = options.verifier;
    this.#timeoutMs = options.timeoutMs;
    this.#graceMs = options.graceMs;
    this.#lateServers = new PeerBackoff(
      { firstMs: lateBackoffMs, longestMs: lateBackoffMs },
      options.nowMs,
    );
  }

  /** Sends a request to a quorum. Throws NO_QUORUM, or the fault on which all refusing servers agree. */
  async request<T>(spec: RequestSpec<T>): Promise<QuorumResponses<T>> {
    for (;;) {
      const nonce = spec.nonce ?? this.transport.nonce();
      const context = { network: this.transport.network, nonce };
      try {
        return { ...context, responses: await this.#requestInEpoch(context, spec) };
      } catch (error) {
        if (!(error instanceof EpochOver)) throw error;
      }
    }
  }

  #requestInEpoch<T>(
    context: QuorumRequestContext,
    spec: RequestSpec<T>,
  ): Promise<ReadonlyMap<number, T>> {
    const { network, nonce } = context;
    const { waitMs = 0, isForAll = false } = spec;
    const request = spec.request({ epoch: network.epoch, nonce });
    const wire = encodeRequest(request);
    const isLong = request.kind === "browse" || request.kind === "past";
    let tooLow = 0;
    return callQuorum<T>({
      system: quorumSystemFor(network),
      order: this.#order(network),
      forAllMs: isForAll ? this.#graceMs : undefined,
      timeoutMs: this.#timeoutMs + waitMs,
      // A long poll soon goes to all writers, since one of a quorum could hide a change.
      hedgeMs,
      request: async (member, options) => {
        const server = network.writers[member];
        if (server === undefined) throw new CodedError("INTERNAL", `there is no writer ${member}`);
        const { epoch } = network;
        const response = await this.#sendWithRetry(server, {
          wire,
          epoch,
          isLong,
          spec,
          ...options,
        });
        const reply = decodeReply(response);
        const verified =
          reply.ok && reply.value.author === member && spec.verify(reply.value, context, response);
        if (verified === false || verified === undefined)
          throw new CodedError(
            "WRONG_ANSWER",
            `${server.name} gave an answer that does not verify`,
          );
        return verified;
      },
      schedule: (ms, run) => this.transport.later(ms, run),
      isFinal: (error) =>
        error instanceof EpochOver ||
        (hasCode(error, "TIMESTAMP_TOO_LOW") && ++tooLow > network.faults.f),
      onLate: (member) => {
        if (waitMs === 0) this.#rememberLate(network, member);
      },
    });
  }

  /** Sends a request to one server, and retries while its fault may be transient. */
  async #sendWithRetry<T>(
    server: RegisterServerAddress,
    attempt: {
      readonly wire: Uint8Array;
      readonly epoch: number;
      readonly isLong: boolean;
      readonly spec: RequestSpec<T>;
      readonly signal: AbortSignal;
      readonly onError: (why: unknown) => void;
    },
  ): Promise<Uint8Array> {
    const { wire, epoch, isLong, spec, signal, onError } = attempt;
    const { waitMs, known } = spec;
    const options = { signal, isLong, ...(waitMs && { waitMs }), ...(known && { known }) };
    for (;;) {
      try {
        return await this.transport.ask(server, wire, options);
      } catch (error) {
        if (signal.aborted) throw error;
        await this.#throwUnlessTransient(server, error, epoch);
        onError(error);
        await pause(this.transport, retryMs, signal);
      }
    }
  }

  /** Rethrows an error that is not transient. Throws {@link EpochOver} if the network has entered a later epoch. */
  async #throwUnlessTransient(
    server: RegisterServerAddress,
    error: unknown,
    epoch: number,
  ): Promise<void> {
    const { code, status } = error as { code?: unknown; status?: unknown };
    if (code === "OTHER_EPOCH") await this.transport.advance(server);
    // Another request may have learned of the new epoch first.
    if (this.transport.network.epoch > epoch) throw new EpochOver();
    // A server that did not respond at all may be starting.
    if (typeof status === "number" && !transientCodes.has(String(code))) throw error;
  }

  /** Returns the servers in random order, so that they share the load. Those that were recently late come last. */
  #order({ writers }: Network): readonly number[] {
    const order = writers.map(({ index, nodeKey }) => ({
      index: Number(index),
      rank: (this.#lateServers.has(nodeKey) ? 1 : 0) + this.transport.below(1_000_000) / 1_000_000,
    }));
    return order.sort((a, b) => a.rank - b.rank).map(({ index }) => index);
  }

  #rememberLate({ writers }: Network, member: number): void {
    const key = writers[member]?.nodeKey;
    if (key !== undefined) this.#lateServers.recordFailure(key);
  }
}

/** Bound: one quorum system per committee in use, held weakly. */
const quorumSystems = new WeakMap<Network, QuorumSystem>();

/** Returns the quorum system of n − f − c writers. Any two quorums share an honest one. */
function quorumSystemFor(network: Network): QuorumSystem {
  const { faults, quorum } = network;
  const system =
    quorumSystems.get(network) ??
    thresholdSystem({ kind: "dissemination", n: faults.n, f: faults.f, size: quorum });
  quorumSystems.set(network, system);
  return system;
}

/** Returns a reply verifier that accepts a server's statement on a proposal or record, and yields its signature. */
export function statementVerifier(
  statement: Parameters<typeof isStatementSigned>[0],
  id: Digest,
  verifier: Verifier,
): RequestSpec<Uint8Array>["verify"] {
  return ({ author, signature, body }, { network }) =>
    body === undefined &&
    isStatementSigned(statement, { network, verifier }, { id, author, signature })
      ? signature
      : undefined;
}

/** Returns a reply verifier that accepts only a response to this exact request, and yields its decoded body. */
export function responseVerifier<T>(shape: Shape<T>, verifier: Verifier): RequestSpec<T>["verify"] {
  return (reply, { network, nonce }) => {
    const key = network.writers[reply.author]?.cosignKey;
    const { group, epoch } = network;
    if (key === undefined || !isResponseTo({ group, epoch, nonce }, reply, { key, verifier }))
      return undefined;
    const decoded = reply.body === undefined ? undefined : read(reply.body, shape, "answer");
    return decoded?.ok === true ? decoded.value : undefined;
  };
}
