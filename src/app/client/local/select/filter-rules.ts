import { CodedError } from "../../../../core/base/index.ts";
import { compileRsyncPattern, type PathTest } from "./rsync-pattern.ts";

/** One `--include` or `--exclude`, with a pattern of rsync. */
export interface FilterRule {
  readonly action: "include" | "exclude";
  readonly pattern: string;
}

/**
 * Returns whether the rules exclude a path or a directory above it. For each of those, the first rule that matches
 * decides. Throws USAGE for a malformed pattern.
 */
export function excludedBy(
  rules: readonly FilterRule[] = [],
  onMatch?: (pattern: string) => void,
): PathTest {
  const isValid = (rule: FilterRule): boolean =>
    /^(include|exclude)$/.test(rule?.action) && typeof rule.pattern === "string";
  if (!Array.isArray(rules) || !rules.every(isValid))
    throw new CodedError(
      "USAGE",
      'a filter is a list of rules such as { action: "exclude", pattern: "*.tmp" }',
    );
  if (rules.length === 0) return () => false;
  const compiled = rules.map(({ action, pattern }) => ({
    action,
    pattern,
    matches: compileRsyncPattern(pattern),
  }));
  return inherited((path, isDirectory) => {
    const rule = compiled.find(({ matches }) => matches(path, isDirectory));
    if (rule !== undefined) onMatch?.(rule.pattern);
    return rule?.action === "exclude";
  });
}

/** Extends a test to everything below a matching directory. A depth-first walk tests each directory once on entry. */
export function inherited(matches: PathTest): PathTest {
  /** The directories above the last path, each with a final slash. Bound: its depth. */
  const above: { readonly prefix: string; readonly isMatched: boolean }[] = [];
  return (path, isDirectory) => {
    while (!path.startsWith(above.at(-1)?.prefix ?? "")) above.pop();
    for (let last = above.at(-1); last?.isMatched !== true; last = above.at(-1)) {
      const end = path.indexOf("/", last?.prefix.length ?? 0);
      if (end < 0) return matches(path, isDirectory);
      above.push({ prefix: path.slice(0, end + 1), isMatched: matches(path.slice(0, end), true) });
    }
    return true;
  };
}

/** Throws USAGE if the filter excludes the single file that a command was given. */
export function refuseExcludedFile(
  name: string,
  { filter }: { readonly filter?: readonly FilterRule[] | undefined },
): void {
  if (excludedBy(filter)(name, false))
    throw new CodedError("USAGE", `--exclude leaves out ${name}, the only file; omit the option`);
}
