import { CodedError } from "../../core/base/index.ts";

/** Fewest digits that name something. An unset variable in a script must not choose what happens to be there. */
const digitsMin = 4;

/**
 * Finds the only item whose id begins with these digits. Throws NOT_FOUND, or another code.
 *
 * @param about - What the items are (`pending update`), and what to do if none is found.
 */
export function byId<T>(
  items: readonly T[],
  text: string,
  about: {
    readonly idOf: (item: T) => string;
    readonly what: string;
    readonly next: string;
    readonly code?: string;
  },
): T {
  const { idOf, what, next, code = "NOT_FOUND" } = about;
  if (text.length < digitsMin)
    throw new CodedError(
      "USAGE",
      `${JSON.stringify(text)} names no ${what}: pass at least ${digitsMin} digits of its id; ${next}`,
    );
  const found = items.filter((item) => idOf(item).startsWith(text));
  const [only] = found;
  if (found.length === 1 && only !== undefined) return only;
  throw new CodedError(
    code,
    `${found.length === 0 ? "no" : "more than one"} ${what} begins with ${text}; ${next}`,
  );
}
