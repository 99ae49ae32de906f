import { once } from "node:events";
import { createServer, type IncomingMessage, type Server, type ServerResponse } from "node:http";
import { setTimeout as sleep } from "node:timers/promises";
import {
  bundleBytesMax,
  type CeremonyDecision,
  CeremonyParticipant,
} from "../../../core/agreement/index.ts";
import { CodedError, type Digest, type PublicKey } from "../../../core/base/index.ts";
import { type Signer, sha256, type Verifier } from "../../../core/crypto/index.ts";
import { getBytes, getJsonObject, readAll, ServerError } from "../../shared/http/index.ts";

/** Another participant: its key, and the URL at which it takes part. */
export interface CeremonyPeer {
  readonly key: PublicKey;
  readonly http: string;
}

/** The plan, the participants and the schedule of a genesis ceremony. */
export interface CeremonyOptions {
  /** The options that must be identical for all participants. */
  readonly plan: Readonly<Record<string, unknown>>;
  readonly signer: Signer;
  readonly verifier: Verifier;
  readonly others: readonly CeremonyPeer[];
  readonly listen: { readonly host: string; readonly port: number };
  /**
   * Name of this phase, if the same participants run several agreements in sequence. It keeps the messages of faster
   * participants apart.
   */
  readonly part?: string;
  /** When the first round begins, POSIX milliseconds, and how long each lasts. */
  readonly startMs: number;
  readonly roundMs: number;
  /** Returns this participant's own input for the ceremony with the given id. */
  readonly value: (ceremony: Digest) => Uint8Array;
  /** Called immediately if a participant has other options, has a skewed clock, or does not respond. */
  readonly onProblem: (problem: Error) => void;
}

/** The result, which is the same for all honest participants. */
export interface CeremonyResult {
  readonly decisions: ReadonlyMap<PublicKey, CeremonyDecision>;
  readonly rounds: number;
  /** SHA-256 of the plan, which all signatures of the ceremony cover. */
  readonly ceremony: Digest;
}

const basePath = "/agree";
/** Timeout of one request, milliseconds. */
const timeoutMs = 2000;

/**
 * Takes part in a genesis ceremony over HTTP. Until the start time it waits for the other participants, and compares
 * their plans and clocks with its own. Throws OTHER_PLAN, CLOCK_WRONG, NO_SERVER.
 */
export async function runCeremony(options: CeremonyOptions): Promise<CeremonyResult> {
  const { signer, verifier, startMs, roundMs } = options;
  const keys = [signer.publicKey, ...options.others.map(({ key }) => key)].sort();
  const plan = { ...options.plan, startMs, roundMs, participants: keys };
  const id = sha256(Buffer.from(JSON.stringify(plan))) as Digest;
  const faults = Math.floor((keys.length - 1) / 3);
  const path = options.part === undefined ? basePath : `${basePath}/${options.part}`;
  const value = options.value(id);
  const others = options.others.map(({ key, http }) => ({ key, http: `${http}${path}` }));
  const participant = new CeremonyParticipant({ id, keys, faults }, { signer, verifier, value });
  const server = createServer({ connectionsCheckingInterval: 500 }, (request, response) => {
    handleRequest(request, response, plan, participant, path).catch(() => response.destroy());
  });
  server.maxConnections = 16 * keys.length;
  // Unauthenticated clients must not occupy these connections for long.
  server.requestTimeout = timeoutMs;
  server.headersTimeout = timeoutMs;
  server.listen(options.listen.port, options.listen.host);
  await once(server, "listening");
  try {
    const problems: Error[] = [];
    const checks = others.map((peer) =>
      awaitPeer(peer, { plan, startMs, roundMs }).catch((problem: Error) => {
        problems.push(problem);
        options.onProblem(problem);
      }),
    );
    await Promise.all(checks);
    // Up to `faults` participants may lie about their plan, and must not keep this one from taking part.
    if (problems.length > faults) {
      // The others can detect the mismatch only while this server still responds.
      await sleep(Math.max(0, startMs - Date.now()));
      throw problems[0];
    }
    return { ...(await runRounds(participant, { keys, startMs, roundMs, others })), ceremony: id };
  } finally {
    await close(server);
  }
}

async function close(server: Server): Promise<void> {
  const closed = once(server, "close");
  server.close();
  server.closeAllConnections();
  await closed;
}

async function handleRequest(
  request: IncomingMessage,
  response: ServerResponse,
  plan: object,
  participant: CeremonyParticipant,
  path: string,
): Promise<void> {
  const respond = (status: number, body: object): void => {
    response.writeHead(status, { "content-type": "application/json" }).end(JSON.stringify(body));
  };
  if (request.url !== path) return respond(404, { code: "NOT_FOUND", message: `see ${path}` });
  if (request.method !== "POST") return respond(200, { plan, nowMs: Date.now() });
  const received = participant.receive(await readAll(request, bundleBytesMax + 128, path));
  if (received.ok) return respond(200, {});
  respond(400, { code: received.error.code, message: received.error.detail });
}

/** Waits until another participant responds, and compares its plan and clock. */
async function awaitPeer(
  { http }: CeremonyPeer,
  { plan, startMs, roundMs }: Pick<CeremonyOptions, "plan" | "startMs" | "roundMs">,
): Promise<void> {
  for (;;) {
    const sentMs = Date.now();
    const remainingMs = Math.min(timeoutMs, Math.max(100, startMs - sentMs));
    const options = { timeoutMs: remainingMs, deadlineMs: remainingMs };
    const response = await getJsonObject(http, options).catch(() => undefined);
    if (response !== undefined) return checkPlanAndClock(http, { response, sentMs, plan, roundMs });
    if (Date.now() > startMs)
      throw new CodedError(
        "NO_SERVER",
        `${http} did not respond before the ceremony began; agree on a later start time with its operator`,
      );
    await sleep(500);
  }
}

function checkPlanAndClock(
  http: string,
  exchange: {
    readonly response: Readonly<Record<string, unknown>>;
    readonly sentMs: number;
    readonly plan: Readonly<Record<string, unknown>>;
    readonly roundMs: number;
  },
): void {
  const peerPlan = Object(exchange.response["plan"]) as Record<string, unknown>;
  const differing = Object.keys(exchange.plan).filter(
    (name) => JSON.stringify(peerPlan[name]) !== JSON.stringify(exchange.plan[name]),
  );
  if (differing.length > 0)
    throw new CodedError(
      "OTHER_PLAN",
      `${http} was started with other options: ${differing.join(", ")}; all participants must use the same options`,
    );
  const middleMs = (exchange.sentMs + Date.now()) / 2;
  const aheadMs = Number(exchange.response["nowMs"]) - middleMs;
  if (Math.abs(aheadMs) < exchange.roundMs / 4) return;
  throw new CodedError(
    "CLOCK_WRONG",
    `the clock of ${http} is ${(aheadMs / 1000).toFixed(1)} s ahead of this one; correct the wrong clock, or use longer rounds`,
  );
}

/** Runs rounds until every participant's value is decided. */
async function runRounds(
  participant: CeremonyParticipant,
  {
    keys,
    startMs,
    roundMs,
    others,
  }: Pick<CeremonyOptions, "startMs" | "roundMs" | "others"> & { keys: readonly PublicKey[] },
): Promise<Omit<CeremonyResult, "ceremony">> {
  // The monotonic clock keeps a change of the wall clock from disturbing the rounds.
  const beginMs = startMs - Date.now() + performance.now();
  const sleepUntil = (ms: number): Promise<unknown> => sleep(Math.max(0, ms - performance.now()));
  const broadcast = async (untilMs: number): Promise<void> => {
    const body = participant.message();
    if (body !== undefined)
      await Promise.all(others.map(({ http }) => send(http, { body, untilMs })));
  };
  await sleepUntil(beginMs);
  for (let endMs = beginMs + roundMs; ; endMs += roundMs) {
    void broadcast(endMs - roundMs / 2);
    await sleepUntil(endMs);
    participant.endRound();
    if (participant.isCutOff)
      throw new CodedError(
        "NO_QUORUM",
        "too few participants responded in time; they may have agreed without this one, so check with their operators",
      );
    const { decisions, round } = participant;
    if (decisions === undefined) continue;
    // The others may need this last message to reach the same decision.
    await broadcast(endMs + roundMs / 2);
    const entries = keys.flatMap((key, i) => {
      const decision = decisions[i];
      return decision === undefined ? [] : [[key, decision] as const];
    });
    return { decisions: new Map(entries), rounds: round - 1 };
  }
}

/** Sends a message, and retries until it is accepted or rejected, or until `untilMs`. */
async function send(
  http: string,
  { body, untilMs }: { readonly body: Uint8Array; readonly untilMs: number },
): Promise<void> {
  for (; performance.now() < untilMs; await sleep(100)) {
    const options = { method: "POST", body, timeoutMs, deadlineMs: timeoutMs } as const;
    const isDone = await getBytes(http, 10_000, options).then(
      () => true,
      (error: unknown) => error instanceof ServerError && error.status === 400,
    );
    if (isDone) return;
  }
}
