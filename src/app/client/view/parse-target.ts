import { isTreeName } from "../../../core/mirror/index.ts";
import { parsePin } from "../../shared/api/index.ts";
import { ConfigError } from "../../shared/genesis/index.ts";

/** Splits `TREE/path` at the first slash. Leading slashes, as in a URL, are ignored. */
export function splitTarget(text: string): { readonly tree: string; readonly path: string } {
  const target = text.replace(/^\/+/, "");
  const slash = target.indexOf("/");
  return slash < 0
    ? { tree: target, path: "" }
    : { tree: target.slice(0, slash), path: target.slice(slash + 1) };
}

/** Parses `@-7d[/TREE[/PATH]]`. Returns `undefined` for an argument without a waiting period. Throws USAGE. */
export function parseDelayedTarget(
  argument: string,
): { readonly periodMs: number; readonly target: string } | undefined {
  const { tree: first, path: target } = splitTarget(argument);
  if (!first.startsWith("@-")) return undefined;
  const pin = parsePin(first.slice(1));
  if (pin?.kind !== "delay")
    throw new ConfigError(
      "USAGE",
      `${JSON.stringify(first)} is not a waiting period; write a positive whole number and s, m, h or d, such as @-7d`,
    );
  return { periodMs: pin.periodMs, target };
}

/** Validates a tree name; call it before reading files or contacting servers. Throws USAGE. */
export function checkTree(tree: string): void {
  if (!isTreeName(tree))
    throw new ConfigError(
      "USAGE",
      `${JSON.stringify(tree)} is not a valid tree name: use letters, digits, dots, dashes, underscores and plus signs, starting with a letter or digit, at most 64 characters`,
    );
}
