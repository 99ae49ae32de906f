import { once } from "node:events";
import { createServer, type IncomingMessage, type Server, type ServerResponse } from "node:http";
import { setTimeout as sleep } from "node:timers/promises";
import { bundleBytesMax, type Decision, Participant } from "../../../core/agreement/index.ts";
import { CodedError, type Digest, type PublicKey } from "../../../core/base/index.ts";
import { type Signer, sha256, type Verifier } from "../../../core/crypto/index.ts";
import { askBytes, askFields, readAll, ServerError } from "../../shared/http/index.ts";

/** Another participant: its key, and the URL at which it takes part. */
export interface Other {
  readonly key: PublicKey;
  readonly http: string;
}

/** What a participant wants, and with whom. */
export interface CeremonyOptions {
  /** What all participants must want alike. */
  readonly plan: Readonly<Record<string, unknown>>;
  readonly signer: Signer;
  readonly verifier: Verifier;
  readonly others: readonly Other[];
  readonly listen: { readonly host: string; readonly port: number };
  /** Name of this part, if the same people agree on several things one after the other. Some may be faster. */
  readonly part?: string;
  /** When the first round begins, POSIX milliseconds, and how long each lasts. */
  readonly startMs: number;
  readonly roundMs: number;
  /** What this participant says for itself, in the ceremony with this identity. */
  readonly value: (ceremony: Digest) => Uint8Array;
  /** Is told at once of others with other options or clocks, or without an answer. */
  readonly onProblem: (problem: Error) => void;
}

/** What all honest participants end with. */
export interface Agreed {
  readonly decisions: ReadonlyMap<PublicKey, Decision>;
  readonly rounds: number;
  /** SHA-256 of the plan, which all signatures of the ceremony cover. */
  readonly ceremony: Digest;
}

const root = "/agree";
/** Time for one question, milliseconds. */
const timeoutMs = 2000;

/**
 * Takes part in a ceremony over HTTP. Waits for all others until it begins, and compares their plans and clocks. Throws
 * OTHER_PLAN, CLOCK_WRONG, NO_SERVER.
 */
export async function holdCeremony(options: CeremonyOptions): Promise<Agreed> {
  const { signer, verifier, startMs, roundMs } = options;
  const keys = [signer.publicKey, ...options.others.map(({ key }) => key)].sort();
  const plan = { ...options.plan, startMs, roundMs, participants: keys };
  const id = sha256(Buffer.from(JSON.stringify(plan))) as Digest;
  const faults = Math.floor((keys.length - 1) / 3);
  const path = options.part === undefined ? root : `${root}/${options.part}`;
  const value = options.value(id);
  const others = options.others.map(({ key, http }) => ({ key, http: `${http}${path}` }));
  const participant = new Participant({ id, keys, faults }, { signer, verifier, value });
  const server = createServer({ connectionsCheckingInterval: 500 }, (request, response) => {
    answer(request, response, { plan, participant, path }).catch(() => response.destroy());
  });
  server.maxConnections = 16 * keys.length;
  // Strangers must not hold these for long.
  server.requestTimeout = timeoutMs;
  server.headersTimeout = timeoutMs;
  server.listen(options.listen.port, options.listen.host);
  await once(server, "listening");
  try {
    const problems: Error[] = [];
    const met = others.map((other) =>
      meet(other, { plan, startMs, roundMs }).catch((problem: Error) => {
        problems.push(problem);
        options.onProblem(problem);
      }),
    );
    await Promise.all(met);
    // A few of the others may lie about what they want, and must not keep this one from taking part.
    if (problems.length > faults) {
      // The others learn of it only while this one answers.
      await sleep(Math.max(0, startMs - Date.now()));
      throw problems[0];
    }
    return { ...(await play(participant, { keys, startMs, roundMs, others })), ceremony: id };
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

async function answer(
  request: IncomingMessage,
  response: ServerResponse,
  { plan, participant, path }: { readonly plan: object; participant: Participant; path: string },
): Promise<void> {
  const tell = (status: number, body: object): void => {
    response.writeHead(status, { "content-type": "application/json" }).end(JSON.stringify(body));
  };
  if (request.url !== path) return tell(404, { code: "NOT_FOUND", message: `see ${path}` });
  if (request.method !== "POST") return tell(200, { plan, nowMs: Date.now() });
  const heard = participant.hear(await readAll(request, bundleBytesMax + 128, path));
  if (heard.ok) return tell(200, {});
  tell(400, { code: heard.error.code, message: heard.error.detail });
}

/** Waits until another participant answers, and compares what it wants. */
async function meet(
  { http }: Other,
  { plan, startMs, roundMs }: Pick<CeremonyOptions, "plan" | "startMs" | "roundMs">,
): Promise<void> {
  for (;;) {
    const askedMs = Date.now();
    const leftMs = Math.min(timeoutMs, Math.max(100, startMs - askedMs));
    const by = { timeoutMs: leftMs, deadlineMs: leftMs };
    const said = await askFields(http, by).catch(() => undefined);
    if (said !== undefined) return compare(http, { said, askedMs, plan, roundMs });
    if (Date.now() > startMs)
      throw new CodedError(
        "NO_SERVER",
        `${http} did not answer before the ceremony began; agree on a later time with its operator`,
      );
    await sleep(500);
  }
}

function compare(
  http: string,
  of: {
    readonly said: Readonly<Record<string, unknown>>;
    readonly askedMs: number;
    readonly plan: Readonly<Record<string, unknown>>;
    readonly roundMs: number;
  },
): void {
  const theirs = Object(of.said["plan"]) as Record<string, unknown>;
  const names = Object.keys(of.plan).filter(
    (name) => JSON.stringify(theirs[name]) !== JSON.stringify(of.plan[name]),
  );
  if (names.length > 0)
    throw new CodedError(
      "OTHER_PLAN",
      `${http} was started with other options: ${names.join(", ")}; all must be the same everywhere`,
    );
  const middleMs = (of.askedMs + Date.now()) / 2;
  const aheadMs = Number(of.said["nowMs"]) - middleMs;
  if (Math.abs(aheadMs) < of.roundMs / 4) return;
  throw new CodedError(
    "CLOCK_WRONG",
    `the clock of ${http} is ${(aheadMs / 1000).toFixed(1)} s ahead of this one; set the wrong one right, or use longer rounds`,
  );
}

/** Plays rounds until all is decided. */
async function play(
  participant: Participant,
  {
    keys,
    startMs,
    roundMs,
    others,
  }: Pick<CeremonyOptions, "startMs" | "roundMs" | "others"> & { keys: readonly PublicKey[] },
): Promise<Omit<Agreed, "ceremony">> {
  // Nobody who sets the clock now can disturb the rounds.
  const beginMs = startMs - Date.now() + performance.now();
  const until = (ms: number): Promise<unknown> => sleep(Math.max(0, ms - performance.now()));
  const say = async (untilMs: number): Promise<void> => {
    const body = participant.message();
    if (body !== undefined)
      await Promise.all(others.map(({ http }) => send(http, { body, untilMs })));
  };
  await until(beginMs);
  for (let endMs = beginMs + roundMs; ; endMs += roundMs) {
    void say(endMs - roundMs / 2);
    await until(endMs);
    participant.end();
    if (participant.isCutOff)
      throw new CodedError(
        "NO_QUORUM",
        "too few of the others were heard in time; they may have agreed without this one: ask them",
      );
    const { decisions, round } = participant;
    if (decisions === undefined) continue;
    // Others may need to hear why.
    await say(endMs + roundMs / 2);
    const all = keys.flatMap((key, i) => {
      const one = decisions[i];
      return one === undefined ? [] : [[key, one] as const];
    });
    return { decisions: new Map(all), rounds: round - 1 };
  }
}

/** Sends a message, and tries again until it arrives, or is refused. */
async function send(
  http: string,
  { body, untilMs }: { readonly body: Uint8Array; readonly untilMs: number },
): Promise<void> {
  for (; performance.now() < untilMs; await sleep(100)) {
    const options = { method: "POST", body, timeoutMs, deadlineMs: timeoutMs } as const;
    const isDone = await askBytes(http, 10_000, options).then(
      () => true,
      (error: unknown) => error instanceof ServerError && error.status === 400,
    );
    if (isDone) return;
  }
}
