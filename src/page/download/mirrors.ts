import {
  genesisOf,
  lookUpVerified,
  type Network,
  type VerifiedLookup,
} from "../../app/client/browser/index.ts";
import { metadataNames } from "../../app/shared/static-layout/index.ts";
import { CodedError, limits, messageOf } from "../../core/base/index.ts";
import { runCheck } from "./ed25519.ts";
import { fetchText } from "./requests.ts";
import type { Settings } from "./settings.ts";

/** How long the other mirrors may take after the first good response, and how long that one may take. */
const graceMs = 2000;
const deadlineMs = 60_000;
const reasonLengthMax = 200;

/** A server whose genesis has the identity that the page names. */
export interface Mirror {
  readonly url: string;
  lookUp(path: string): Promise<VerifiedLookup>;
}

/** Returns a mirror. Its lookups throw WRONG_GROUP, and the codes of `lookUpVerified`. */
export function openMirror(url: string, settings: Settings): Mirror {
  let network: Network | undefined;
  return {
    url,
    lookUp: async (path) => {
      network ??= await fetchNetwork(url, settings.identity);
      const found = await lookUpVerified(network, url, path, settings);
      if (found.ok) return found.value;
      const { code, detail } = found.error;
      throw new CodedError(
        code,
        code === "STALE"
          ? "is out of date, or this computer's clock is wrong"
          : `sent no valid proof (${detail})`,
      );
    },
  };
}

async function fetchNetwork(url: string, identity: string): Promise<Network> {
  const [usual, other] = metadataNames.map((name) => `${url}/${name}/genesis.json`);
  const read = (from = ""): Promise<string> => fetchText(from, limits.syncBytesMax);
  const text = await read(usual).catch(() => read(other));
  const network = await runCheck(() => genesisOf(text));
  if (network.group === identity) return network;
  throw new CodedError("WRONG_GROUP", "belongs to another network");
}

/** Describes the failure of a mirror for the user. */
export function faultText(url: string, error: unknown): string {
  const reason =
    error instanceof TypeError ? "is unreachable, or sends no CORS headers" : messageOf(error);
  return `${url}: ${reason.slice(0, reasonLengthMax)}`;
}

/** The error for a step at which every mirror failed. */
export function noMirror(what: string, faults: Iterable<string>): CodedError {
  return new CodedError(
    "NO_SERVER",
    [`no mirror ${what}. Try again later, or tell the owner of this page.`, ...faults].join("\n"),
  );
}

/** Asks all mirrors at once, and returns the timely responses: at least one. Throws NO_SERVER. */
export async function askAll<M extends { readonly url: string }, T>(
  mirrors: readonly M[],
  ask: (mirror: M) => Promise<T>,
): Promise<[T, ...T[]]> {
  const responses: T[] = [];
  const faults = mirrors.map(({ url }) => `${url}: is too slow`);
  await new Promise((done) => {
    setTimeout(done, deadlineMs);
    const requests = mirrors.map(async (mirror, i) => {
      try {
        responses.push(await ask(mirror));
        setTimeout(done, graceMs);
      } catch (error) {
        faults[i] = faultText(mirror.url, error);
      }
    });
    void Promise.all(requests).then(done);
  });
  if (responses.length === 0) throw noMirror("proved what was published", faults);
  return [...responses] as [T, ...T[]];
}

/** Orders states, newest first. The epoch comes first, because a refounding can lower the height. */
export function newestFirst(a: VerifiedLookup, b: VerifiedLookup): number {
  return b.epoch - a.epoch || b.proven.height - a.proven.height;
}
