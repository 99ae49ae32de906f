// Why a host does not respond, by the error of the request.

const proxy = "the proxy in front of that host";

/** Cures for the errors that show that something responds at the address, or that the address itself is at fault. */
export const curesOfAddress: readonly (readonly [RegExp, string])[] = [
  [/\bCERT_HAS_EXPIRED/, `renew the certificate of ${proxy}, and reload the proxy`],
  [/\bCERT_NOT_YET_VALID/, `correct the clock of this machine, or the certificate of ${proxy}`],
  [/\bERR_TLS_CERT_ALTNAME/, `give ${proxy} a certificate for this name`],
  [
    /\b(UNABLE_TO_|(DEPTH_ZERO_)?SELF_SIGNED_CERT)/,
    `make ${proxy} send its whole certificate chain; for a private authority, add it to the system's store, or name its file in SSL_CERT_FILE`,
  ],
  [
    /\b(CERT_|CRL_|INVALID_(CA|PURPOSE)|PATH_LENGTH_|ERROR_IN_CERT|ERR_TLS_)|certificate/,
    `give ${proxy} a valid certificate for a web server`,
  ],
  [
    /\b(EPROTO\b|ERR_SSL_)/,
    `let ${proxy} speak TLS on that port, with a certificate for this name`,
  ],
  [
    /\b(ENOTFOUND|EAI_AGAIN)/,
    "correct the DNS record of that name, or the resolver of this machine",
  ],
  [
    /\bHTTP 50[24]\b/,
    "its proxy does not reach it: make the proxy pass requests to the address in [http] listen; if the host does not run: smalti start",
  ],
  [
    /\bHTTP 30\d\b/,
    `${proxy} redirects, which hosts and publishers do not follow: remove the redirect for that URL, which may be a loop; if the address has changed: smalti member describe NAME --http URL; then: smalti epoch end`,
  ],
  [
    /\bHTTP 400\b/,
    `${proxy} expects HTTPS on that port, or does not accept that name: correct it, or the URL`,
  ],
  [
    /\bHTTP 40[13]\b/,
    `${proxy} denies access: allow all paths, also /.smalti/, which a rule against hidden files would deny; or remove its login`,
  ],
  [
    /\bHTTP (200|404)\b/,
    "another web site responds there: correct the DNS record if it names another machine; or make the proxy pass all paths for that name on to the host unchanged, also /.smalti/; or stop the program that has taken the port, and start the host",
  ],
  [
    /\bHTTP (429|5\d\d)\b/,
    `see the error log of ${proxy}; raise its limits, or end its maintenance mode`,
  ],
];

/** Errors that a host can cause, but also the way to it. */
const curesOfHost: readonly (readonly [RegExp, string])[] = [
  [
    /^(SILENT|TOO_SLOW|ETIMEDOUT|E(HOST|NET)UNREACH)/,
    "open its HTTP port in the firewall, and check that its machine is up; if its process is stopped or hangs, continue it (kill -CONT) or restart it; on that machine, smalti check shows which",
  ],
  [
    /^ECONNRESET/,
    "something closes the connections: see the log of that host, which may lack file descriptors, and of its proxy; on that machine, smalti check shows which",
  ],
];

/** Returns the cure for a host that does not respond. `ifLost` is added unless the error points to something else. */
export function unreachableCure(failure: string, ifLost: string): string {
  const matches = ([error]: readonly [RegExp, string]): boolean => error.test(failure);
  const notRunning = "on that host, run: smalti start; or start its proxy, or open its HTTP port";
  return (
    curesOfAddress.find(matches)?.[1] ?? (curesOfHost.find(matches)?.[1] ?? notRunning) + ifLost
  );
}
