import { CodedError, shellQuote } from "../../../core/base/index.ts";
import type { Leaf } from "../../../core/mirror/index.ts";
import { isCovered, signingRules } from "../../../core/mirror/index.ts";
import { releaseDateS } from "../../shared/repository-layout/index.ts";
import type { LocalChanges, Remote } from "../changes/index.ts";
import { certifiedPolicy } from "../publish/index.ts";
import { fetchWhole } from "../verify/index.ts";

const releasePath = /(^|\/)(In)?Release$/;
const releaseBytesMax = 16 * 1024 * 1024;

/**
 * apt ignores a `Release` with an earlier date than the one that it has, and then requests packages that are gone. Throws
 * RELEASE_OUTDATED if a rollback would restore such a file of another tool.
 */
export async function refuseEarlierRelease(
  changes: LocalChanges,
  { client, trust, writers, tree }: Remote,
  source: string,
): Promise<void> {
  const dateOf = async (leaf: Leaf | undefined): Promise<number> =>
    (leaf?.kind === "file" && leaf.size <= releaseBytesMax
      ? releaseDateS((await fetchWhole(client, leaf)).toString())
      : undefined) ?? Number.NaN;
  for await (const { path, before, after, local } of changes.differences()) {
    if (local !== undefined || !releasePath.test(path) || !before || !after) continue;
    // Content that is gone or withheld is reported by the upload, if it matters.
    const [was, willBe] = await Promise.all([dateOf(before), dateOf(after)]).catch(
      () => [0, 0] as const,
    );
    if (!(willBe < was)) continue;
    const rules = signingRules((await certifiedPolicy(trust, writers())) ?? { publishers: [] });
    if (
      rules.some(
        ({ rule }) => rule.tree === tree && rule.days !== undefined && isCovered(rule, path),
      )
    )
      continue;
    throw new CodedError(
      "RELEASE_OUTDATED",
      `${JSON.stringify(path)} would get an earlier date, so apt would keep its newer index; nothing was changed. Fetch the old state, let your tool write a new Release, and publish that. Or have the writers date it: smalti key sign NAME PATTERN --days 30; to restore the old bytes anyway: smalti cp ${shellQuote(source)} ${shellQuote(source.replace(/@[^/]*/, ""))} --delete`,
    );
  }
}
