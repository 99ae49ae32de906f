import { setTimeout as sleep } from "node:timers/promises";
import { CodedError, type Digest, defined, toBase64 } from "../../../core/base/index.ts";
import { type Trust, type VerifiedReceipt, verifyReceipt } from "../../../core/proof/index.ts";
import { call, newestUpdateEndpoint, updateStatusEndpoint, urlAt } from "../../shared/api/index.ts";
import {
  fanOut,
  isBusy,
  OrderedSelector,
  type RequestOptions,
  ServerError,
} from "../../shared/http/index.ts";
import { EpochTrust, requestAny, verifyAcrossEpochs } from "../verify/index.ts";
import { ApprovalNeededError } from "./publish-errors.ts";
import { settleTimeoutMs } from "./stepwise-upload.ts";

/** The result of a published update. */
export interface Published {
  /** The receipt as JSON. It can be verified offline with the genesis alone. */
  readonly receipt: unknown;
  /** What the receipt proves. */
  readonly verified: VerifiedReceipt;
  /** The writer that accepted the update. */
  readonly writer: string;
  /** Bytes of content sent, including those sent to writers that failed or were slow. */
  readonly uploadedBytes: number;
}

/** A verified receipt, and the writer that accepted its update. */
export type Settled = Omit<Published, "uploadedBytes">;

const waitS = 20;
/** Milliseconds between two requests to a server that ignores `wait`, and to one that has failed. */
const pauseMs = { pending: 100, failed: 1000 };
/** Milliseconds after which a further writer is asked for the receipt. */
const hedgeMs = 2000;

/** Returns how many writers must agree so that one of them is honest: f + 1, or all if fewer are given. */
export function agreementThreshold({ network }: Trust, writers: readonly string[]): number {
  return Math.min(network.faults.f + 1, writers.length);
}

/**
 * Waits until the outcome of an update is certified, and verifies the receipt. Polls the writer that accepted the
 * update, and soon the others too, since any of them can supply the receipt. Throws {@link ApprovalNeededError} once more than f writers report missing signatures.
 */
export async function awaitReceipt(
  trust: Trust,
  {
    writer,
    all,
    signal,
    isStalled,
  }: {
    readonly writer: string;
    readonly all: readonly string[];
    readonly signal: AbortSignal;
    readonly isStalled: () => boolean;
  },
  id: Digest,
): Promise<Omit<Settled, "writer">> {
  const missingByServer = new Map<string, number>();
  const poll = async (
    server: string,
    polling: AbortSignal,
  ): Promise<Omit<Settled, "writer"> | undefined> => {
    const status = await pollReceipt(trust, server, { id, signal: polling }).catch(
      async (error: unknown) => {
        // Errors of other servers say nothing about the writer that accepted the update.
        if (server === writer && !isBusy(error)) throw error;
        await sleep(pauseMs.failed, undefined, { signal: polling });
      },
    );
    if (typeof status === "object") return status;
    if (status !== undefined) missingByServer.set(server, status);
    const missing = agreedCount([...missingByServer.values()], agreementThreshold(trust, all));
    if (missing > 0) throw new ApprovalNeededError(id, missing);
    return undefined;
  };
  const { responses } = await fanOut<string, Omit<Settled, "writer">>({
    selector: new OrderedSelector([writer, ...all]),
    request: async (server, { signal: polling, onError }) => {
      while (!isStalled()) {
        const settled = await poll(server, polling);
        if (settled !== undefined) return settled;
        onError("it has no receipt yet");
        await sleep(pauseMs.pending, undefined, { signal: polling });
      }
      throw new CodedError(
        "NO_QUORUM",
        `${id} made no progress for ${settleTimeoutMs / 1000} s, but may still be published`,
      );
    },
    hedgeMs,
    isFinal: () => true,
    signal,
  });
  return defined([...responses.values()][0], "every error ends the fan-out");
}

/** Returns the positive number that occurs at least `times` times, or 0 if there is none. */
function agreedCount(counts: readonly number[], times: number): number {
  const isAgreed = (count: number): boolean =>
    counts.filter((other) => other === count).length >= times;
  return counts.find((count) => count > 0 && isAgreed(count)) ?? 0;
}

/** Returns the verified receipt or, while the server has none, the number of signatures that it reports as missing. */
async function pollReceipt(
  trust: Trust,
  server: string,
  { id, signal }: { readonly id: Digest; readonly signal: AbortSignal },
): Promise<Pick<Published, "receipt" | "verified"> | number> {
  const options = { id, waitS, timeoutMs: (waitS + 10) * 1000, signal };
  const { state, missingApprovals, settled } = await requestStatus(trust, server, options);
  if (settled === undefined) return state === "pending" ? missingApprovals : 0;
  if (trust instanceof EpochTrust && settled.verified.state !== undefined)
    await trust.onReceipt?.(settled.verified.state);
  return settled;
}

/** What one server says of an update or a change. Only `settled` is verified. */
interface UpdateStatus {
  readonly state: string | undefined;
  readonly missingApprovals: number;
  readonly settled?: Pick<Published, "receipt" | "verified">;
}

/** Asks one server about an update or a change. Throws `ServerError` if its receipt is invalid, or is for another one. */
export async function requestStatus(
  trust: Trust,
  server: string,
  {
    id,
    waitS = 0,
    ...options
  }: { readonly id: string; readonly waitS?: number } & Pick<
    RequestOptions,
    "timeoutMs" | "signal"
  >,
): Promise<UpdateStatus> {
  const { state, receipt, missingApprovals } = await call(
    server,
    updateStatusEndpoint,
    { id, waitS },
    options,
  );
  if (state !== "settled") return { state, missingApprovals };
  const verified = await verifyAcrossEpochs(
    trust,
    server,
    () => verifyReceipt(trust, receipt),
    options.signal,
  );
  if (!verified.ok)
    throw new ServerError(
      server,
      200,
      verified.error.code,
      `the receipt does not verify: ${verified.error.detail}`,
    );
  if (verified.value.id !== id)
    throw new ServerError(server, 200, "WRONG_PROOF", "the receipt is for another update");
  const settled = { receipt: withHops(receipt, trust), verified: verified.value };
  return { state, missingApprovals, settled };
}

/** Returns the verified receipt of an update. Any server can supply it. Throws NO_SERVER if none has one. */
export async function fetchReceipt(
  trust: Trust,
  servers: readonly string[],
  id: Digest,
): Promise<VerifiedReceipt> {
  return (await fetchSettled(trust, servers, id)).verified;
}

async function fetchSettled(
  trust: Trust,
  servers: readonly string[],
  id: Digest,
): Promise<Pick<Published, "receipt" | "verified">> {
  const { response } = await requestAny(servers, async (server, signal) => {
    const settled = await pollReceipt(trust, server, { id, signal });
    if (typeof settled !== "number") return settled;
    throw new ServerError(server, 404, "NOT_FOUND", "it has no receipt for this update");
  });
  return response;
}

/** Returns the position of an update or a change in the transparency log. Throws NO_SERVER if no server proves it. */
export async function fetchLeafIndex(
  trust: Trust,
  servers: readonly string[],
  id: Digest,
): Promise<number> {
  // The inclusion proof covers this field.
  return ((await fetchSettled(trust, servers, id)).receipt as { leafIndex: number }).leafIndex;
}

/**
 * Returns the receipt of the newest update of a tree, and what it proves. Any server can supply it. Throws NO_SERVER if
 * none has one.
 */
export async function fetchNewestReceipt(
  trust: Trust,
  servers: readonly string[],
  tree: string,
): Promise<Pick<Published, "receipt" | "verified">> {
  const { response } = await requestAny(servers, async (server, signal) => {
    const params = { limit: 1, tree };
    const id = await call(server, newestUpdateEndpoint, params, { signal });
    const settled = id === undefined ? 0 : await pollReceipt(trust, server, { id, signal });
    if (typeof settled === "number" || settled.verified.tree !== tree)
      throw new ServerError(
        urlAt(server, newestUpdateEndpoint, params),
        404,
        "NOT_FOUND",
        `it has no receipt for ${tree}`,
      );
    return settled;
  });
  return response;
}

/**
 * Adds the hops (epoch-change proofs) that lead to the receipt's epoch, so that the genesis alone verifies it offline.
 */
function withHops(receipt: unknown, { hops = [] }: Trust): unknown {
  if (hops.length === 0) return receipt;
  return { ...(receipt as object), epochs: hops.map(toBase64) };
}
