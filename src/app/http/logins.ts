import { unescape as unescaped } from "node:querystring";

/** Origin → the header with the login that the user gave for it. */
const logins = new Map<string, { readonly authorization: string }>();

/**
 * Takes user and password out of an address that the user gave, so that they appear in no message. From then on, this
 * process sends them with every request to that origin.
 */
export function keepLoginOf(address: string): string {
  const url = URL.canParse(address) ? new URL(address) : undefined;
  if (url === undefined || (url.username === "" && url.password === "")) return address;
  // People also write a percent sign as it is.
  const login = `${unescaped(url.username)}:${unescaped(url.password)}`;
  logins.set(url.origin, { authorization: `Basic ${Buffer.from(login).toString("base64")}` });
  return `${url.origin}${url.pathname === "/" ? "" : url.pathname}${url.search}`;
}

/** The header that a request to this URL needs, if any. */
export function loginFor(url: string): Readonly<Record<string, string>> {
  return (logins.size > 0 && URL.canParse(url) && logins.get(new URL(url).origin)) || {};
}
