import { hasCode, messageOf, redactLogins } from "../../../core/base/index.ts";
import type { Change } from "../../../core/mirror/index.ts";
import type { Claim, Mismatch, UpdateContent } from "../../shared/import/index.ts";
import type { RepositoryView } from "../../shared/packages/index.ts";
import { isBookkeeping, markerDirectory } from "../../shared/repository-layout/index.ts";
import type { Config } from "../config/index.ts";

/** An update, and the source that it claims to come from. */
export interface SourceCheck {
  readonly setting: Config["import"][number];
  readonly changes: readonly Change[];
  readonly content: UpdateContent;
  /** The tree as this writer has it now. */
  readonly before: RepositoryView | undefined;
}

const causeLengthMax = 2000;

/** The result of a check that has thrown. An error may quote the writer's settings, so it is not made public. */
export function failedCheck(error: unknown): readonly Mismatch[] {
  if (hasCode(error, "NOT_WITNESSED")) return [{ path: "", why: messageOf(error) }];
  const cause = redactLogins(messageOf(error)).slice(0, causeLengthMax);
  return [
    { path: "", why: "this writer could not check the source; its log has the cause", cause },
  ];
}

/** Returns how the update differs from its source. */
export async function checkSource({
  setting,
  changes,
  content,
  before,
}: SourceCheck): Promise<readonly Mismatch[]> {
  const { kind, url, from = url, also } = setting;
  // Removed files are not checked: there is no content to compare, and older heights keep them.
  const claims = changes.flatMap(({ path, leaf }): Claim[] =>
    leaf === undefined ? [] : [{ path, leaf }],
  );
  // Loaded on first use. Most hosts never need it, and it takes longer to load than everything else.
  const { openSource, withoutLogin } = await import("../../shared/import/index.ts");
  const address = kind === "dir" ? { url: from } : withoutLogin(kind, from);
  const source = await openSource({ kind, ...address, known: url, also });
  const isRepository =
    changes.some(({ path }) => isBookkeeping(path)) || (await before?.entry(markerDirectory));
  if (!before || !isRepository || !source.lookUp) return source.witness(claims, content);
  const { witnessRepository } = await import("../../shared/packages/index.ts");
  return witnessRepository({ source, kind, changes, content, before });
}
