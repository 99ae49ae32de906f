/** Resolves `.` and `..` in a path and drops empty segments. Returns `undefined` if it leads above the root. */
function resolveDotSegments(path: string): string | undefined {
  const names: string[] = [];
  const segments = path.split("/").slice(1);
  for (const segment of segments) {
    const decoded = segment.replaceAll(/%2e/gi, ".");
    if (decoded === "" || decoded === ".") continue;
    if (decoded !== "..") names.push(segment);
    else if (names.pop() === undefined) return undefined;
  }
  const last = (segments.at(-1) ?? "").replaceAll(/%2e/gi, ".");
  const isDirectory = names.length > 0 && ["", ".", ".."].includes(last);
  return `/${names.join("/")}${isDirectory ? "/" : ""}`;
}

/**
 * Normalises a request target as other servers do: removes the origin of the absolute form (RFC 9112 §3.2.2), resolves
 * dot segments (RFC 3986 §5.2.4) and merges repeated slashes. A path that leads above the root stays as it is and is
 * refused later. Node's parser refuses bytes that should have been escaped.
 */
export function normaliseTarget(target: string): string {
  if (target.startsWith("/") && !/\/[./]|%2e|#/i.test(target)) return target;
  const [, origin = ""] = /^(https?:\/\/[^/?#]*)/i.exec(target) ?? [];
  const [, path = "", query = ""] = /^([^?#]*)(\?[^#]*)?/.exec(target.slice(origin.length)) ?? [];
  const absolute = path.startsWith("/") ? path : `/${path}`;
  const normalised = /(\/\.|%2e|\/\/)/i.test(absolute) ? resolveDotSegments(absolute) : absolute;
  return `${normalised ?? absolute}${query}`;
}
