// Why a host does not respond, by the error of the request.

const notRunning = "on that host, run: smalti start; or open its HTTP port";

/** Cures for the errors that show that something responds at the address, or that the address itself is at fault. */
const curesOfAddress: readonly (readonly [RegExp, string])[] = [
  [
    /^CERT_HAS_EXPIRED/,
    "renew the certificate of the proxy in front of that host, and reload the proxy",
  ],
  [
    /^CERT_NOT_YET_VALID/,
    "correct the clock of this machine, or the certificate of the proxy in front of that host",
  ],
  [/^ERR_TLS_CERT_ALTNAME/, "give the proxy in front of that host a certificate for this name"],
  [
    /^(UNABLE_TO_|(DEPTH_ZERO_)?SELF_SIGNED_CERT)/,
    "make the proxy in front of that host send its whole certificate chain; for a private authority, add it to the system's store, or name its file in SSL_CERT_FILE",
  ],
  [/^(EPROTO$|ERR_SSL_)/, "let the proxy in front of that host speak TLS on that port"],
  [
    /^(ENOTFOUND|EAI_AGAIN)/,
    "correct the DNS record of that name, or the resolver of this machine",
  ],
  [
    /^HTTP 50[24]\b/,
    "its proxy does not reach it: make the proxy pass requests to the address in [http] listen; if the host does not run: smalti start",
  ],
];

/** Returns the cure for a host that does not respond. `ifLost` is added unless the error points to something else. */
export function unreachableCure(failure: string, ifLost: string): string {
  return curesOfAddress.find(([code]) => code.test(failure))?.[1] ?? notRunning + ifLost;
}
