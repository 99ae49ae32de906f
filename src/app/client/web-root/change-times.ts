// The times of files are not part of the certified state, so they come from several servers, and are bounded.

import type { VerifiedHead } from "../../../core/proof/index.ts";
import {
  call,
  changeTimesEndpoint,
  changeTimesPathsMax,
  treeFileRoute,
  urlAt,
} from "../../shared/api/index.ts";
import { forEachConcurrent } from "../../shared/async/index.ts";
import { fanOut, OrderedSelector, ServerError, sendRequest } from "../../shared/http/index.ts";
import { batchesOf } from "../local/index.ts";
import { type MirrorClient, requestAny } from "../verify/index.ts";

/** A path that changes more than once a second runs ahead of order time. Milliseconds. */
const leadMsMax = 3_600_000;
const concurrentRequests = 8;
/** The wait for further claims after those of few servers, and of most; milliseconds. */
const graceMs = { few: 1500, most: 200 };
/** These say nothing about a file, and a guessed time would stay until the file changes. */
const outageStatuses: readonly number[] = [429, 502, 503, 504];

/** A tree at a verified state. */
export interface TreeSource {
  readonly client: MirrorClient;
  readonly head: VerifiedHead;
  readonly tree: string;
}

/** Returns when each path last changed, POSIX seconds: the median of the servers' claims, or else the time of the state. */
export async function fetchChangeTimes(
  source: TreeSource,
  all: readonly string[],
): Promise<ReadonlyMap<string, number>> {
  const { client, head, tree } = source;
  const times = new Map<string, number>();
  const { servers } = client;
  await forEachConcurrent(
    batchesOf(all, changeTimesPathsMax),
    concurrentRequests,
    async (paths) => {
      const body = JSON.stringify({ tree, height: head.height, paths });
      const { responses } = await fanOut<string, readonly number[]>({
        selector: new OrderedSelector(servers, { atOnce: servers.length }),
        // A static mirror makes no claim, but shows that the others need not be awaited for long.
        request: (server, { signal }) =>
          call(server, changeTimesEndpoint, {}, { body, signal }).catch((error: unknown) => {
            if (!(error instanceof ServerError) || outageStatuses.includes(error.status))
              throw error;
            return [];
          }),
        graceMs: (all) => (2 * claimsIn(all).length > servers.length ? graceMs.most : graceMs.few),
      });
      const replies = claimsIn(responses);
      const claims = replies.length > 0 ? replies : [await fetchLastModified(source, paths)];
      for (const [i, path] of paths.entries()) {
        const plausible = claims
          .map((claim) => claim[i] ?? 0)
          .filter((ms) => ms >= 1000 && ms <= head.tsMs + leadMsMax)
          .sort((a, b) => a - b);
        times.set(path, Math.floor((plausible[plausible.length >> 1] ?? head.tsMs) / 1000));
      }
    },
  );
  return times;
}

const claimsIn = (
  responses: ReadonlyMap<string, readonly number[]>,
): readonly (readonly number[])[] => [...responses.values()].filter(({ length }) => length > 0);

/** For static mirrors and hosts of earlier releases. Returns milliseconds, or NaN where a file has no time. */
async function fetchLastModified(
  { client, tree }: TreeSource,
  paths: readonly string[],
): Promise<readonly number[]> {
  const times: number[] = [];
  const servers = client.standings.map(({ url }) => url);
  for (const path of paths) {
    const { response } = await requestAny(servers, async (server, signal) => {
      const url = urlAt(server, treeFileRoute, { path: `${tree}/${path}` });
      try {
        const { headers, body } = await sendRequest(url, { method: "HEAD", signal });
        body.resume();
        return headers["last-modified"];
      } catch (error) {
        if (
          error instanceof ServerError &&
          error.status >= 300 &&
          !outageStatuses.includes(error.status)
        )
          return undefined;
        throw error;
      }
    });
    times.push(Date.parse(response ?? ""));
  }
  return times;
}
