import { fetchStagingTerms } from "../../app/client/trees/index.ts";
import { CodedError, limits } from "../../core/base/index.ts";
import type { UpdateSource } from "../../core/mirror/index.ts";
import { type CommonOptions, loadRoleKey, selectServers } from "../lib/context.ts";
import type { Remote } from "./compared.ts";

/** The options that decide whether an update can be sent in parts. */
export interface RefusalFlags extends CommonOptions {
  readonly dryRun?: boolean;
  /** When the embargo ends, POSIX milliseconds. */
  readonly embargo?: number;
  readonly source?: UpdateSource;
}

/**
 * Throws TOO_LARGE if a new tree would have more files than one change list holds, and cannot be sent in parts. It
 * needs only their number, so it comes before any hashing. What an existing tree lacks is known only after that.
 */
export async function refuseTooManyFiles(
  fileCount: number,
  { client, trust, tree, head }: Remote,
  options: RefusalFlags,
): Promise<void> {
  if (fileCount <= limits.changesMax || options.dryRun === true) return;

  if ((await client.rootOf(await head, tree)) !== undefined) return;
  const { signer } = await loadRoleKey(options, "publisher");
  const intent = { trust, writers: selectServers(options, trust), tree, source: options.source };
  const terms =
    options.embargo === undefined
      ? await fetchStagingTerms({ ...intent, publisher: signer.publicKey })
      : ({ kind: "impossible", reason: "it has an embargo" } as const);
  if (terms.kind === "possible") return;
  throw new CodedError(
    "TOO_LARGE",
    `${fileCount} files are more than the ${limits.changesMax} of one change list, and the update cannot be sent in parts, because ${terms.reason}. Nothing was read or sent; publish fewer paths at once with --files-from`,
  );
}
