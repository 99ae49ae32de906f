import { CodedError } from "../../../../core/base/index.ts";

/** The command line has these, and a program may expect them. */
const flagNames = /^(exclu|inclu|ignore(?!Takedowns)|filter.|embargo)/;

/** Returns the options of a library call with what they imply. Throws USAGE for one that would be ignored silently. */
export function checkedOptions<T extends { readonly deleteExcluded?: boolean | undefined }>(
  options: T,
): T {
  const unknown = Object.keys(options).find((name) => flagNames.test(name));
  if (unknown !== undefined)
    throw new CodedError(
      "USAGE",
      `there is no option ${unknown}; to leave paths out, pass filter: [{ action: "exclude", pattern }]`,
    );
  if ("dryRun" in options && typeof (options.dryRun ?? false) !== "boolean")
    throw new CodedError("USAGE", "dryRun is true or false");
  return options.deleteExcluded === true ? { ...options, delete: true } : options;
}
