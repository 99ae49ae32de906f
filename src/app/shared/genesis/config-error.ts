import type * as v from "valibot";
import { CodedError } from "../../../core/base/index.ts";

/** A mistake in a file, a flag or the environment. `code` is stable (docs/reference/errors.md). */
export class ConfigError extends CodedError {
  override readonly name = "ConfigError";
}

/** Whether an issue is an unknown key. Valibot reports it only as an unexpected value. */
const isUnknown = ({ type, expected }: v.BaseIssue<unknown>): boolean =>
  type === "strict_object" && expected === "never";

/** Describes the first five issues, e.g. "http.listen: expected host:port". */
export function issueText(issues: readonly v.BaseIssue<unknown>[]): string {
  return issues
    .slice(0, 5)
    .map((issue) => {
      const path = (issue.path ?? [])
        .map((item) => String((item as { key?: unknown }).key))
        .join(".");
      const message = isUnknown(issue) ? "there is no such setting" : issue.message;
      return path === "" ? message : `${path}: ${message}`;
    })
    .join("; ");
}
