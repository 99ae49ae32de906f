import { randomBytes } from "node:crypto";
import { CodedError, fromHex, type PublicKey, toBase64 } from "../../../../core/base/index.ts";
import type { Network } from "../../../../core/committee/index.ts";
import type { Verifier } from "../../../../core/crypto/index.ts";
import type { Trust } from "../../../../core/proof/index.ts";
import {
  agreedInterval,
  nextNonce,
  readTime,
  requestTime,
  type TimeInterval,
} from "../../../../core/time/index.ts";
import { askBytes, askMany, InOrder } from "../../../shared/http/index.ts";

/** How far a writer's clock is ahead of the one of this machine. */
export interface HostClock {
  readonly name: string;
  readonly key: PublicKey;
  /** `undefined` if the host gave no valid answer. */
  readonly offset: TimeInterval | undefined;
  /** Why it gave none. */
  readonly problem: string | undefined;
}

/** One step of a chain of signed answers (RFC 10049 §8.4). All values are in base64. */
interface ReportedAnswer {
  readonly rand?: string;
  readonly publicKey: string;
  readonly request: string;
  readonly response: string;
}

/** What the clocks of the writers show. */
export interface ClockReading {
  /**
   * How far the true time is ahead of the clock of this machine, while at most f writers lie. `undefined` if too few
   * answered, or if more of them must be wrong.
   */
  readonly agreed: TimeInterval | undefined;
  readonly clocks: readonly HostClock[];
  /** The answers in their order, which each nonce proves. They show others that clocks contradict one another. */
  readonly responses: readonly ReportedAnswer[];
}

const answerBytesMax = 4096;
/** Time in which one writer must answer, milliseconds. All together may take three seconds, or half as long each. */
const [timeoutMs, togetherMs] = [700, 3000];

/** A valid answer: what it says of the true time, and how to show it to others. */
interface Heard {
  readonly answer: Uint8Array;
  readonly truth: TimeInterval;
  readonly reported: ReportedAnswer;
}

/** Returns `agreed` of a {@link ClockReading} by the first quorum that answers: a writer that hangs delays nobody. */
export async function readAgreed(trust: Trust): Promise<TimeInterval | undefined> {
  const { writers, quorum, faults } = trust.network;
  const { isEnough, answers } = await askMany({
    choice: new InOrder(writers, { atOnce: writers.length, enough: quorum }),
    ask: async (writer, { signal }): Promise<TimeInterval> => {
      const { clock, heard } = await readOne(writer, undefined, { ...trust, deadline: signal });
      if (heard === undefined) throw new CodedError("NO_SERVER", `${clock.name}: ${clock.problem}`);
      return heard.truth;
    },
  });
  return isEnough ? agreedInterval([...answers.values()], faults.f) : undefined;
}

/**
 * Asks all writers for the time, one after the other in random order. Each question contains a digest of the answer
 * before it.
 */
export async function readClocks(trust: Trust): Promise<ClockReading> {
  const { writers, quorum, faults } = trust.network;
  const clocks: HostClock[] = [];
  const heard: Heard[] = [];
  const deadline = AbortSignal.timeout(Math.max(togetherMs, (writers.length * timeoutMs) / 2));
  for (const writer of shuffled(writers)) {
    if (deadline.aborted) break;
    const { clock, ...of } = await readOne(writer, heard.at(-1)?.answer, { ...trust, deadline });
    clocks.push(clock);
    if (of.heard !== undefined) heard.push(of.heard);
  }
  const truths = heard.map(({ truth }) => truth);
  const agreed = truths.length >= quorum ? agreedInterval(truths, faults.f) : undefined;
  clocks.sort((a, b) => (a.name < b.name ? -1 : 1));
  return { agreed, clocks, responses: heard.map(({ reported }) => reported) };
}

async function readOne(
  { name, nodeKey: key, http }: Network["writers"][number],
  before: Uint8Array | undefined,
  by: { readonly verifier: Verifier; readonly deadline: AbortSignal },
): Promise<{ readonly clock: HostClock; readonly heard?: Heard }> {
  const rand = randomBytes(32);
  const request = requestTime(key, before === undefined ? rand : nextNonce(before, rand));
  const [sentMs, startMs] = [Date.now(), performance.now()];
  const silent = (problem: string) => ({ clock: { name, key, offset: undefined, problem } });
  const answer = await ask(http, request, by.deadline).catch((error: unknown) => String(error));
  if (typeof answer === "string") return silent(answer);
  const cameMs = sentMs + performance.now() - startMs;
  const time = readTime(answer, { request, key, verifier: by.verifier });
  if (!time.ok) return silent(time.error.detail);
  const { atMs, radiusMs } = time.value;
  return {
    clock: {
      ...{ name, key, problem: undefined },
      offset: { fromMs: atMs - cameMs, toMs: atMs - sentMs },
    },
    heard: {
      answer,
      truth: { fromMs: atMs - radiusMs - cameMs, toMs: atMs + radiusMs - sentMs },
      reported: {
        ...(before === undefined ? {} : { rand: toBase64(rand) }),
        publicKey: toBase64(fromHex(key)),
        request: toBase64(request),
        response: toBase64(answer),
      },
    },
  };
}

function ask(http: string, body: Uint8Array, signal: AbortSignal): Promise<Uint8Array> {
  return askBytes(`${http}/.smalti/v1/time`, answerBytesMax, {
    ...{ method: "POST", body, signal, timeoutMs },
    headers: { "content-type": "application/octet-stream" },
  });
}

function shuffled<T>(items: readonly T[]): readonly T[] {
  return items
    .map((item) => ({ item, at: Math.random() }))
    .sort((a, b) => a.at - b.at)
    .map(({ item }) => item);
}
