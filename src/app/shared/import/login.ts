import type { SourceKind } from "./source.ts";
import { SourceError } from "./source-error.ts";

/** User and password of a source. They are sent only to the source, and never appear in a record, message or file. */
export interface Login {
  readonly user: string;
  readonly password: string;
}

/**
 * Separates user and password from a URL, as in `https://user:password@host/`. Throws {@link SourceError} for a
 * password in a URL that is not HTTP; rsync takes it from the environment.
 */
export function withoutLogin(
  kind: SourceKind,
  address: string,
): { readonly url: string; readonly login?: Login } {
  const url = URL.canParse(address) ? new URL(address) : undefined;
  const isHttp = url !== undefined && /^https?:$/.test(url.protocol);
  if (url === undefined || url.password === "") {
    if (!isHttp || url.username === "") return { url: address };
  } else if (!isHttp)
    throw new SourceError(
      `the address of this ${kind} source has a password, which others could read; leave it out${kind === "rsync" ? ", and set RSYNC_PASSWORD" : ""}`,
    );
  const login = { user: decodeComponent(url.username), password: decodeComponent(url.password) };
  url.username = "";
  url.password = "";
  return { url: url.href, login };
}

/** Decodes a component of a URL. Tolerates an unescaped percent sign. */
function decodeComponent(encoded: string): string {
  try {
    return decodeURIComponent(encoded);
  } catch {
    return encoded;
  }
}

/** The value of the `Authorization` header for HTTP Basic authentication (RFC 7617). */
export function authorizationOf({ user, password }: Login): string {
  return `Basic ${Buffer.from(`${user}:${password}`).toString("base64")}`;
}
