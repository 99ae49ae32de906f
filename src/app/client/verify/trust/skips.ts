import { type ProvenSkip, skipsPerPage, verifySkips } from "../../../../core/proof/index.ts";
import { call, skipsEndpoint } from "../../../shared/api/index.ts";
import { ServerError } from "../../../shared/http/index.ts";
import type { EpochTrust } from "./epoch-trust.ts";

/** Time for one response, milliseconds. A source that hangs delays a start by this much, and a slow one by five times that. */
const responseTimeoutMs = 2000;

/** Which skips to fetch, and what to do with them. */
export interface SkipQuery {
  readonly trust: EpochTrust;
  /** The first leaf index of interest. */
  readonly from: number;
  /** Called with each verified page. Several servers may deliver the same skips. */
  readonly onPage: (skips: readonly ProvenSkip[]) => void | Promise<void>;
  readonly signal?: AbortSignal | undefined;
}

/**
 * Fetches from all servers the parts of batches that the network skipped, and verifies that the transparency log
 * records them. A server can withhold skips but not invent any, so one honest server suffices. Returns how many servers
 * delivered all their pages. Throws only what `onPage` throws.
 */
export async function fetchSkips(servers: readonly string[], query: SkipQuery): Promise<number> {
  const completed = await Promise.all(servers.map((server) => fetchAllPages(server, query)));
  return completed.filter(Boolean).length;
}

async function fetchAllPages(server: string, query: SkipQuery): Promise<boolean> {
  for (let { from } = query; ;) {
    const page = await fetchPage(server, { ...query, from }).catch((error: unknown) =>
      // Releases without this route stop at a batch that throws, so they know of no skips.
      error instanceof ServerError && error.status === 404 ? [] : undefined,
    );
    if (page === undefined) return false;
    const last = page.at(-1);
    if (last !== undefined) await query.onPage(page);
    if (last === undefined || page.length < skipsPerPage) return true;
    from = last.leafIndex + 1;
  }
}

/** Returns `undefined` if the page does not verify. */
async function fetchPage(
  server: string,
  { trust, from, signal }: SkipQuery,
): Promise<readonly ProvenSkip[] | undefined> {
  const options = { timeoutMs: responseTimeoutMs, ...(signal === undefined ? {} : { signal }) };
  const requestOptions = { ...options, deadlineMs: responseTimeoutMs };
  const page = await call(server, skipsEndpoint, { from }, requestOptions);
  let proven = verifySkips(trust, page, from);
  if (!proven.ok && proven.error.code === "OTHER_EPOCH") {
    await trust.advance(server, { ...options, totalMs: 4 * responseTimeoutMs });
    proven = verifySkips(trust, page, from);
  }
  return proven.ok ? proven.value : undefined;
}
