import { unescape as unescaped } from "node:querystring";

/**
 * Address with a slash at its end → the header with the login that the user gave for it. Bound: the addresses with a
 * password on the command line.
 */
const logins = new Map<string, { readonly authorization: string }>();

/**
 * Takes user and password out of an address that the user gave, so that they appear in no message. From then on, this
 * process sends them with every request at or below that address.
 */
export function keepLoginOf(address: string): string {
  const url = URL.canParse(address) ? new URL(address) : undefined;
  if (url === undefined || (url.username === "" && url.password === "")) return address;
  // People also write a percent sign as it is.
  const login = `${unescaped(url.username)}:${unescaped(url.password)}`;
  const bare = `${url.origin}${url.pathname === "/" ? "" : url.pathname}`;
  logins.set(bare.replace(/\/*$/, "/"), {
    authorization: `Basic ${Buffer.from(login).toString("base64")}`,
  });
  return `${bare}${url.search}`;
}

/** The header that a request to this URL needs, if any. */
export function loginFor(url: string): Readonly<Record<string, string>> {
  const asked = `${url.split("?", 1)[0]}/`;
  const above = [...logins.keys()].filter((address) => asked.startsWith(address));
  const [nearest = ""] = above.sort((a, b) => b.length - a.length);
  return logins.get(nearest) ?? {};
}
