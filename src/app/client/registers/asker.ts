import { CodedError, type Digest } from "../../../core/base/index.ts";
import { read, type Shape } from "../../../core/codec/index.ts";
import type { Network } from "../../../core/committee/index.ts";
import type { Verifier } from "../../../core/crypto/index.ts";
import { type QuorumSystem, thresholdSystem } from "../../../core/quorum/index.ts";
import {
  decodeReply,
  encodeRequest,
  isAnswerTo,
  isStated,
  type RegisterReply,
  type RegisterRequest,
} from "../../../core/register/index.ts";
import { Avoided } from "../../shared/http/index.ts";
import { askQuorum } from "./quorum-call.ts";
import { pause, type RegisterWay, type ServerOf } from "./way.ts";

/** A question to the servers of one epoch. */
export interface Question {
  readonly network: Network;
  readonly nonce: Digest;
}

/** A request, and how to read the replies. `take` returns `undefined` for a useless reply. */
interface Asking<T> {
  readonly request: (tag: Pick<RegisterRequest, "epoch" | "nonce">) => RegisterRequest;
  readonly take: (reply: RegisterReply, question: Question, wire: Uint8Array) => T | undefined;
  /** Whether the request goes to all servers, not only to a quorum. */
  readonly isForAll?: boolean;
  /** Servers answer once they hold another record than `known`, or after so long. */
  readonly waitMs?: number;
  readonly known?: Digest;
  /** The nonce of a third party that is to verify the answers. */
  readonly nonce?: Digest;
}

/** The answers of a quorum of one epoch. */
export interface Answered<T> extends Question {
  readonly answers: ReadonlyMap<number, T>;
}

/** The epoch of the question is over. The question is repeated in the next one. */
class EpochOver extends Error {}

/**
 * Temporary faults: a server is starting, or enters an epoch a moment before or after the others. Bound: constant:
 * seven codes.
 */
const passing: ReadonlySet<string> = new Set([
  ...["BEHIND", "OTHER_EPOCH", "NOT_A_WRITER", "NOT_READY", "BUSY", "STOPPED", "HTTP"],
]);
const againMs = 100;
/** A server that was late is asked after all others for so long, milliseconds. */
const lateMs = 10_000;
const hedgeMs = 150;

/** Asks quorums of the network's present committee. Answers from two epochs never count together. */
export class Asker {
  readonly way: RegisterWay;
  readonly verifier: Verifier;
  readonly #timeoutMs: number;
  readonly #graceMs: number;
  readonly #late: Avoided;

  constructor(options: {
    readonly way: RegisterWay;
    readonly verifier: Verifier;
    readonly timeoutMs: number;
    readonly graceMs: number;
    readonly nowMs: () => number;
  }) {
    this.way = options.way;
    this.verifier = options.verifier;
    this.#timeoutMs = options.timeoutMs;
    this.#graceMs = options.graceMs;
    this.#late = new Avoided({ firstMs: lateMs, longestMs: lateMs }, options.nowMs);
  }

  /** Asks a quorum. Throws NO_QUORUM, or the fault on which all refusing servers agree. */
  async ask<T>(asking: Asking<T>): Promise<Answered<T>> {
    for (;;) {
      const nonce = asking.nonce ?? this.way.nonce();
      const question = { network: this.way.network, nonce };
      try {
        return { ...question, answers: await this.#askIn(question, asking) };
      } catch (error) {
        if (!(error instanceof EpochOver)) throw error;
      }
    }
  }

  #askIn<T>(question: Question, asking: Asking<T>): Promise<ReadonlyMap<number, T>> {
    const { network, nonce } = question;
    const { waitMs = 0, isForAll = false } = asking;
    const request = asking.request({ epoch: network.epoch, nonce });
    const wire = encodeRequest(request);
    const isLong = request.kind === "browse" || request.kind === "past";
    return askQuorum<T>({
      system: systemOf(network),
      order: this.#order(network),
      forAllMs: isForAll ? this.#graceMs : undefined,
      timeoutMs: this.#timeoutMs + waitMs,
      hedgeMs: hedgeMs + waitMs,
      ask: async (member, how) => {
        const server = network.writers[member];
        if (server === undefined) throw new CodedError("INTERNAL", `there is no writer ${member}`);
        const { epoch } = network;
        const answer = await this.#patiently(server, { wire, epoch, isLong, asking, ...how });
        const reply = decodeReply(answer);
        const taken =
          reply.ok && reply.value.author === member && asking.take(reply.value, question, answer);
        if (taken === false || taken === undefined)
          throw new CodedError(
            "WRONG_ANSWER",
            `${server.name} gave an answer that does not verify`,
          );
        return taken;
      },
      later: (ms, run) => this.way.later(ms, run),
      isFinal: (error) => error instanceof EpochOver,
      onLate: (member) => this.#rememberLate(network, member),
    });
  }

  /** Asks a server again while its fault may be temporary. */
  async #patiently<T>(
    server: ServerOf,
    of: {
      readonly wire: Uint8Array;
      readonly epoch: number;
      readonly isLong: boolean;
      readonly asking: Asking<T>;
      readonly signal: AbortSignal;
      readonly inTrouble: (why: unknown) => void;
    },
  ): Promise<Uint8Array> {
    const { wire, epoch, isLong, asking, signal, inTrouble } = of;
    const { waitMs, known } = asking;
    const how = { signal, isLong, ...(waitMs && { waitMs }), ...(known && { known }) };
    for (;;) {
      try {
        return await this.way.ask(server, wire, how);
      } catch (error) {
        if (signal.aborted) throw error;
        await this.#letPass(server, error, epoch);
        inTrouble(error);
        await pause(this.way, againMs, signal);
      }
    }
  }

  /** Throws an error that is not temporary, and {@link EpochOver} if the network has moved on. */
  async #letPass(server: ServerOf, error: unknown, epoch: number): Promise<void> {
    const { code, status } = error as { code?: unknown; status?: unknown };
    if (code === "OTHER_EPOCH") await this.way.advance(server);
    // Another question may have learned of the new epoch first.
    if (this.way.network.epoch > epoch) throw new EpochOver();
    // A server that gave no answer at all may be starting.
    if (typeof status === "number" && !passing.has(String(code))) throw error;
  }

  /** Returns the servers in random order, so that they share the load. Those that were late lately come last. */
  #order({ writers }: Network): readonly number[] {
    const order = writers.map(({ index, nodeKey }) => ({
      index: Number(index),
      rank: (this.#late.has(nodeKey) ? 1 : 0) + this.way.below(1_000_000) / 1_000_000,
    }));
    return order.sort((a, b) => a.rank - b.rank).map(({ index }) => index);
  }

  #rememberLate({ writers }: Network, member: number): void {
    const key = writers[member]?.nodeKey;
    if (key !== undefined) this.#late.failed(key);
  }
}

/** Bound: weak: one quorum system per committee in use. */
const systems = new WeakMap<Network, QuorumSystem>();

/** Returns the quorum system of n − f − c writers. Any two quorums share an honest one. */
function systemOf(network: Network): QuorumSystem {
  const { faults, quorum } = network;
  const known =
    systems.get(network) ??
    thresholdSystem({ kind: "dissemination", n: faults.n, f: faults.f, size: quorum });
  systems.set(network, known);
  return known;
}

/** Accepts a server's statement on a proposal or record, and returns its signature. */
export function statementOn(
  statement: Parameters<typeof isStated>[0],
  id: Digest,
  verifier: Verifier,
): Asking<Uint8Array>["take"] {
  return ({ author, signature, body }, { network }) =>
    body === undefined && isStated(statement, { network, verifier }, { id, author, signature })
      ? signature
      : undefined;
}

/** Accepts only an answer to this very question, and returns its content. */
export function answerOf<T>(shape: Shape<T>, verifier: Verifier): Asking<T>["take"] {
  return (reply, { network, nonce }) => {
    const key = network.writers[reply.author]?.cosignKey;
    const { group, epoch } = network;
    if (key === undefined || !isAnswerTo({ group, epoch, nonce }, reply, { key, verifier }))
      return undefined;
    const said = reply.body === undefined ? undefined : read(reply.body, shape, "answer");
    return said?.ok === true ? said.value : undefined;
  };
}
