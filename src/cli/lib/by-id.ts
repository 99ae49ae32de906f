import { CodedError } from "../../core/base/index.ts";

/** Minimum length of an id prefix. An unset variable in a script must not select an arbitrary item. */
const digitsMin = 4;

/**
 * Finds the only item whose id starts with `text`. Throws USAGE if the prefix is too short, and `options.code` (default
 * NOT_FOUND) unless exactly one item matches.
 *
 * @param options - `what` names the items (`pending update`), and `next` is the advice in an error.
 */
export function findByIdPrefix<T>(
  items: readonly T[],
  text: string,
  options: {
    readonly idOf: (item: T) => string;
    readonly what: string;
    readonly next: string;
    readonly code?: string;
  },
): T {
  const { idOf, what, next, code = "NOT_FOUND" } = options;
  if (text.length < digitsMin)
    throw new CodedError(
      "USAGE",
      `${JSON.stringify(text)} is too short to identify the ${what}: pass at least ${digitsMin} digits of its id; ${next}`,
    );
  const matches = items.filter((item) => idOf(item).startsWith(text));
  const [only] = matches;
  if (matches.length === 1 && only !== undefined) return only;
  throw new CodedError(
    code,
    `${matches.length === 0 ? "no" : "more than one"} ${what} has an id that starts with ${text}; ${next}`,
  );
}
