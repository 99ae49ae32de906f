import { unescape as unescaped } from "node:querystring";

/**
 * Base URL with a trailing slash → the `Authorization` header for the credentials that the user gave with it. Bound:
 * the URLs on the command line that contain credentials.
 */
const credentials = new Map<string, { readonly authorization: string }>();

/**
 * Removes user name and password from a URL that the user gave, so that they appear in no message, and returns the
 * rest. From then on, this process sends them with every request at or below that URL.
 */
export function extractCredentials(address: string): string {
  const url = URL.canParse(address) ? new URL(address) : undefined;
  if (url === undefined || (url.username === "" && url.password === "")) return address;
  // Users may leave a percent sign unescaped.
  const userAndPassword = `${unescaped(url.username)}:${unescaped(url.password)}`;
  const baseUrl = `${url.origin}${url.pathname === "/" ? "" : url.pathname}`;
  credentials.set(baseUrl.replace(/\/*$/, "/"), {
    authorization: `Basic ${Buffer.from(userAndPassword).toString("base64")}`,
  });
  return `${baseUrl}${url.search}`;
}

/** Returns the `Authorization` header for a request to this URL, if it needs one. */
export function authHeaderFor(url: string): Readonly<Record<string, string>> {
  const target = `${url.split("?", 1)[0]}/`;
  const prefixes = [...credentials.keys()].filter((address) => target.startsWith(address));
  const [longest = ""] = prefixes.sort((a, b) => b.length - a.length);
  return credentials.get(longest) ?? {};
}
