import { unescape as decodePercent } from "node:querystring";
import type { SourceKind } from "./source.ts";
import { SourceError } from "./source-error.ts";

/** User and password of a source. They are sent only to the source, and never appear in a record, message or file. */
export interface Login {
  readonly user: string;
  readonly password: string;
}

/** A password, or for HTTP any login, since a token may take the place of the user. */
const secretInAddress = /:\/\/[^/]*:[^/]*@|https?:\/\/[^/]*@/i;

/** A login with a character that ends the host, so that a part of it would be taken for the host. */
const ambiguousLogin = /:\/\/[^/]*([?#][^/]*|:\/.*)@/s;

/**
 * Separates user and password from a URL, as in `https://user:password@host/`. Throws {@link SourceError} for any other
 * address in which some program may find a secret; rsync takes its password from the environment.
 */
export function withoutLogin(
  kind: SourceKind,
  address: string,
): { readonly url: string; readonly login?: Login } {
  // In `DOMAIN\user`, `URL` would take the backslash for a slash, unlike git and curl.
  const url = URL.parse(address.replace(/\/\/[^/]*@/, (text) => text.replaceAll("\\", "%5C")));
  const isHttp = url !== null && /^https?:$/.test(url.protocol);
  const isAmbiguous = ambiguousLogin.test(address);
  if (!isHttp || isAmbiguous || url.username + url.password === "") {
    if (!url?.password && !isAmbiguous && !secretInAddress.test(address)) return { url: address };
    throw new SourceError(
      /^https?:/i.test(address)
        ? `the address of this ${kind} source is invalid; in a user or password, write # as %23, ? as %3F and / as %2F`
        : `the address of this ${kind} source has a password, which others could read; leave it out${kind === "rsync" ? ", and set RSYNC_PASSWORD" : ""}`,
    );
  }
  const login = { user: decodePercent(url.username), password: decodePercent(url.password) };
  url.username = "";
  url.password = "";
  return { url: url.href, login };
}

/** The value of the `Authorization` header for HTTP Basic authentication (RFC 7617). */
export function authorizationOf({ user, password }: Login): string {
  return `Basic ${Buffer.from(`${user}:${password}`).toString("base64")}`;
}
