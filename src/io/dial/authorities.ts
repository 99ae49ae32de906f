import { globSync, readFileSync } from "node:fs";
import { delimiter, join } from "node:path";
import type { SecureContext } from "node:tls";

/** Returns what Node misses of the files that the environment names: OpenSSL's own format, and a list of directories. */
function named(): readonly string[] {
  const { SSL_CERT_FILE: file = "", SSL_CERT_DIR: directories = "" } = process.env;
  const listed = directories.includes(delimiter) ? directories.split(delimiter) : [];
  const hashed = listed.flatMap((cwd) =>
    cwd === "" ? [] : globSync("????????.[0-9]", { cwd }).map((name) => join(cwd, name)),
  );
  return [...hashed.map(textOf), textOf(file)].filter((text) => text.includes("CERTIFICATE-----"));
}

/** OpenSSL skips a file that it cannot read, too. */
function textOf(file: string): string {
  try {
    return readFileSync(file, "latin1");
  } catch {
    return "";
  }
}

let context: SecureContext | undefined;

/**
 * Returns the context for every HTTPS request. Besides Node's certificate authorities it trusts those of the system, or
 * those that `SSL_CERT_FILE` and `SSL_CERT_DIR` name, as curl does. Reading them takes tens of milliseconds, so call it
 * only for such a request.
 */
export function trustedAuthorities(): SecureContext {
  const { createSecureContext, getCACertificates } = process.getBuiltinModule("node:tls");
  context ??= createSecureContext({
    ca: [...new Set([...getCACertificates("default"), ...getCACertificates("system"), ...named()])],
    // As for curl, a listed certificate need not be a root.
    allowPartialTrustChain: true,
  });
  return context;
}

/** Returns what to do about an error, if it says that a certificate has no trusted issuer; otherwise an empty text. */
export function authorityAdvice(code: string): string {
  return /^(UNABLE_TO_(GET_ISSUER_CERT|VERIFY_LEAF)|(DEPTH_ZERO_)?SELF_SIGNED_CERT)/.test(code)
    ? "; if a private authority has issued the certificate, add it to the system's store, or name its file in SSL_CERT_FILE"
    : "";
}
