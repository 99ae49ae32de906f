import { commitsEndpoint, snapshotPieceEndpoint } from "../../src/app/shared/api/index.ts";
import type { Prng } from "../../src/core/base/index.ts";
import { encodeProgress } from "../../src/core/broadcast/index.ts";
import type { HttpReply, HttpRequest, HttpServer } from "../kernel/http.ts";
import { Rewriter } from "./rewrite.ts";

/** What a dishonest source needs from its world. */
interface LiarContext {
  readonly random: Prng;
  /** Numbers from the state of a host, such as its epoch and its last commit. */
  readonly positionsOf: (host: string) => readonly number[];
  readonly onLie: (tactic: string) => void;
}

/** One request to a dishonest source. */
interface Occasion {
  readonly request: HttpRequest;
  /** Returns the honest reply, to the request or to one with other parameters. */
  readonly truth: (params?: object) => Promise<HttpReply>;
  /** The first body that this source sent on this route. */
  readonly first: Uint8Array | undefined;
  readonly rewrite: (body: Uint8Array) => Uint8Array;
  readonly random: Prng;
}

const refusals = ["HISTORY_GONE", "OTHER_EPOCH", "OTHER_GROUP", "NO_PLACE", "NOT_FOUND", "BUSY"];
const pick = <T>(random: Prng, items: readonly T[]): T => items[random.below(items.length)] as T;

/** Returns the honest reply, with its body changed if it has one. */
async function altered(
  reply: Promise<HttpReply>,
  alter: (body: Uint8Array) => HttpReply,
): Promise<HttpReply> {
  const honest = await reply;
  return honest !== "silence" && "body" in honest ? alter(honest.body) : honest;
}

/** The least that a request allows: one batch, one hop. */
const least = { bytes: 1, limit: 1 };

/** The ways in which a source can respond, by name. */
const tactics: Readonly<Record<string, (occasion: Occasion) => Promise<HttpReply>>> = {
  honest: ({ truth }) => truth(),
  silent: () => Promise.resolve("silence"),
  trickling: () => Promise.resolve({ body: new Uint8Array(0), spreadMs: Infinity }),
  /** It makes real progress, as slowly as it can: just within, or just beyond, the time at which another slot starts. */
  crawling: ({ truth, random }) =>
    altered(truth(least), (body) => ({ body, spreadMs: pick(random, [900, 1100, 4000, 14_000]) })),
  refusing: ({ random }) => Promise.resolve({ code: pick(random, refusals) }),
  "claiming that history is gone": () => Promise.resolve({ code: "HISTORY_GONE" }),
  /** It has nothing, or only what it had at first. */
  denying: ({ truth }) => truth({ after: 2 ** 40, size: 2 ** 40, from: 2 ** 20, wait: 0 }),
  frozen: ({ truth, first }) => (first === undefined ? truth() : Promise.resolve({ body: first })),
  boasting: ({ request, truth }) => {
    const far = { epoch: 9999, commit: 2 ** 40, size: 2 ** 40, leaseS: 2 ** 40 };
    const isLazy = (request.params as { readonly tell?: string }).tell === "progress";
    return isLazy ? Promise.resolve({ body: encodeProgress(far) }) : truth({ after: 0 });
  },
  rewriting: ({ truth, rewrite }) => altered(truth(), (body) => ({ body: rewrite(body) })),
  truncating: ({ truth, random }) =>
    altered(truth(), (body) => ({ body: body.subarray(0, random.below(body.length + 1)) })),
};

/** Chooses the tactic of a source that is honest until its victim depends on it for a download. */
function downloadStaller(random: Prng): (victim: string, route: string) => string {
  const honestCounts = new Map<string, number>();
  return (victim, route) => {
    const key = `${victim} ${route}`;
    const left = honestCounts.get(key) ?? random.below(route === commitsEndpoint.route ? 30 : 3);
    honestCounts.set(key, left - 1);
    const isDownload = route === commitsEndpoint.route || route === snapshotPieceEndpoint.route;
    return isDownload && left <= 0
      ? pick(random, ["trickling", "trickling", "crawling"])
      : "honest";
  };
}

/** The names of the ways to lie. */
export const sourceTactics: readonly string[] = Object.keys(tactics).slice(1);

/**
 * Returns what makes a server dishonest. It may keep one tactic forever, keep one for each victim and route, or change
 * with every request. It may also be honest at first, and stall in a download. `only`
 * fixes the tactic.
 */
export function lyingSource(
  context: LiarContext,
  only?: string,
): (honest: HttpServer) => HttpServer {
  const { random, positionsOf, onLie } = context;
  const rewriter = new Rewriter(random);
  const scope = pick(random, ["always", "downloads", "victim and route", "request"]);
  const chosen = new Map<string, string>();
  const firstBodies = new Map<string, Uint8Array>();
  const stallingTactic = downloadStaller(random);
  const tacticFor = ({ from, route }: HttpRequest): string => {
    if (scope === "downloads" && only === undefined) return stallingTactic(from, route);
    const key = scope === "always" ? "" : `${from} ${route}`;
    const drawn = pick(random, scope === "always" ? sourceTactics : Object.keys(tactics));
    const name = only ?? (scope === "request" ? drawn : (chosen.get(key) ?? drawn));
    chosen.set(key, name);
    return name;
  };
  return (honest) => async (request) => {
    const name = tacticFor(request);
    if (name !== "honest") onLie(name);
    const truth = (params = {}): Promise<HttpReply> =>
      altered(
        honest({ ...request, params: { ...(request.params as object), ...params } }),
        (body) => {
          if (!firstBodies.has(request.route)) firstBodies.set(request.route, body);
          return { body };
        },
      );
    const rewrite = (body: Uint8Array): Uint8Array =>
      rewriter.rewrite(body, positionsOf(request.from));
    const first = firstBodies.get(request.route);
    return tactics[name]?.({ request, truth, first, rewrite, random }) ?? "silence";
  };
}
