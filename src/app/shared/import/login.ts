import { SourceError, type SourceKind } from "./source.ts";

/** User and password of a source. They are sent to the source only, and enter no record, message or file. */
export interface Login {
  readonly user: string;
  readonly password: string;
}

/**
 * Separates user and password from an address, as in `https://user:password@host/`. Throws {@link SourceError} for rsync,
 * which takes a password from its environment.
 */
export function withoutLogin(
  kind: SourceKind,
  address: string,
): { readonly url: string; readonly login?: Login } {
  const url = URL.canParse(address) ? new URL(address) : undefined;
  const isWeb = url !== undefined && /^https?:$/.test(url.protocol);
  if (url === undefined || url.password === "") {
    if (!isWeb || url.username === "") return { url: address };
  } else if (!isWeb)
    throw new SourceError(
      `the address of this ${kind} source has a password, which others could read; leave it out${kind === "rsync" ? ", and set RSYNC_PASSWORD" : ""}`,
    );
  const login = { user: textOf(url.username), password: textOf(url.password) };
  url.username = "";
  url.password = "";
  return { url: url.href, login };
}

/** Decodes a part of an address. People also write a percent sign as it is. */
function textOf(encoded: string): string {
  try {
    return decodeURIComponent(encoded);
  } catch {
    return encoded;
  }
}

/** The value of the header that HTTP servers expect (RFC 7617). */
export function authorizationOf({ user, password }: Login): string {
  return `Basic ${Buffer.from(`${user}:${password}`).toString("base64")}`;
}
