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
import { call, timeEndpoint } from "../../../shared/api/index.ts";
import { fanOut, OrderedSelector } from "../../../shared/http/index.ts";

/** How far a writer's clock is ahead of this machine's. */
export interface HostClock {
  readonly name: string;
  readonly key: PublicKey;
  /** `undefined` if the host gave no valid response. */
  readonly offset: TimeInterval | undefined;
  /** Why it gave none. */
  readonly problem: string | undefined;
}

/** One link of a chain of signed Roughtime responses (RFC 10049 §8.4). All values are in base64. */
interface ReportedResponse {
  readonly rand?: string;
  readonly publicKey: string;
  readonly request: string;
  readonly response: string;
}

/** What the clocks of the writers show. */
export interface ClockReading {
  /**
   * How far the true time is ahead of this machine's clock, provided that at most f writers are Byzantine. `undefined`
   * if too few responded, or if more than f of them must be wrong.
   */
  readonly agreed: TimeInterval | undefined;
  readonly clocks: readonly HostClock[];
  /** The responses in order, which their nonces prove. They show third parties that clocks contradict one another. */
  readonly responses: readonly ReportedResponse[];
}

/** Timeouts in milliseconds, for one writer and for all. The total is at least half a timeout per writer. */
const timeoutMs = 700;
const totalTimeoutMs = 3000;

/** A valid response, the offset of the true time that it claims, and its form for reports. */
interface TimeSample {
  readonly response: Uint8Array;
  readonly claimedOffset: TimeInterval;
  readonly reported: ReportedResponse;
}

/**
 * Returns `agreed` of a {@link ClockReading} from the first quorum that responds, so a hanging writer causes no delay.
 */
export async function readAgreedOffset(trust: Trust): Promise<TimeInterval | undefined> {
  const { writers, quorum, faults } = trust.network;
  const { isEnough, responses } = await fanOut({
    selector: new OrderedSelector(writers, { atOnce: writers.length, enough: quorum }),
    request: async (writer, { signal }): Promise<TimeInterval> => {
      const { clock, sample } = await readWriterClock(writer, undefined, {
        ...trust,
        deadline: signal,
      });
      if (sample === undefined)
        throw new CodedError("NO_SERVER", `${clock.name}: ${clock.problem}`);
      return sample.claimedOffset;
    },
  });
  return isEnough ? agreedInterval([...responses.values()], faults.f) : undefined;
}

/**
 * Requests the time from all writers, one after another in random order. Each request contains a digest of the previous
 * response.
 */
export async function readClocks(trust: Trust): Promise<ClockReading> {
  const { writers, quorum, faults } = trust.network;
  const clocks: HostClock[] = [];
  const samples: TimeSample[] = [];
  const deadline = AbortSignal.timeout(Math.max(totalTimeoutMs, (writers.length * timeoutMs) / 2));
  for (const writer of shuffled(writers)) {
    if (deadline.aborted) break;
    const { clock, sample } = await readWriterClock(writer, samples.at(-1)?.response, {
      ...trust,
      deadline,
    });
    clocks.push(clock);
    if (sample !== undefined) samples.push(sample);
  }
  const claimedOffsets = samples.map(({ claimedOffset }) => claimedOffset);
  const agreed =
    claimedOffsets.length >= quorum ? agreedInterval(claimedOffsets, faults.f) : undefined;
  clocks.sort((a, b) => (a.name < b.name ? -1 : 1));
  return { agreed, clocks, responses: samples.map(({ reported }) => reported) };
}

async function readWriterClock(
  { name, nodeKey: key, http }: Network["writers"][number],
  previous: Uint8Array | undefined,
  options: { readonly verifier: Verifier; readonly deadline: AbortSignal },
): Promise<{ readonly clock: HostClock; readonly sample?: TimeSample }> {
  const rand = randomBytes(32);
  const request = requestTime(key, previous === undefined ? rand : nextNonce(previous, rand));
  const sentMs = Date.now();
  const startMs = performance.now();
  const failure = (problem: string) => ({ clock: { name, key, offset: undefined, problem } });
  const response = await postTimeRequest(http, request, options.deadline).catch((error: unknown) =>
    String(error),
  );
  if (typeof response === "string") return failure(response);
  const receivedMs = sentMs + performance.now() - startMs;
  const time = readTime(response, { request, key, verifier: options.verifier });
  if (!time.ok) return failure(time.error.detail);
  const { atMs, radiusMs } = time.value;
  return {
    clock: {
      name,
      key,
      problem: undefined,
      offset: { fromMs: atMs - receivedMs, toMs: atMs - sentMs },
    },
    sample: {
      response,
      claimedOffset: { fromMs: atMs - radiusMs - receivedMs, toMs: atMs + radiusMs - sentMs },
      reported: {
        ...(previous === undefined ? {} : { rand: toBase64(rand) }),
        publicKey: toBase64(fromHex(key)),
        request: toBase64(request),
        response: toBase64(response),
      },
    },
  };
}

function postTimeRequest(http: string, body: Uint8Array, signal: AbortSignal): Promise<Uint8Array> {
  return call(http, timeEndpoint, {}, { body, signal, timeoutMs });
}

function shuffled<T>(items: readonly T[]): readonly T[] {
  return items
    .map((item) => ({ item, rank: Math.random() }))
    .sort((a, b) => a.rank - b.rank)
    .map(({ item }) => item);
}
