// Tier: quick
import assert from "node:assert/strict";
import type { IncomingHttpHeaders } from "node:http";
import { test } from "node:test";
import { browserRequestFault } from "../../../src/app/host/node/admin.ts";

/** Each request, and whether the port answers it. */
function check(
  method: string,
  isAnswered: boolean,
  all: readonly (IncomingHttpHeaders | string)[],
): void {
  for (const one of all) {
    const headers = typeof one === "string" ? { host: one } : one;
    const why = browserRequestFault({ method, headers }, ["Mirror.Example"]);
    assert.equal(why === undefined, isAnswered, `${method} ${JSON.stringify(headers)}: ${why}`);
  }
}

/** What a browser adds to each request. A script can empty the value, but not remove the header. */
const browser = { "accept-language": "en-US,en;q=0.9" };

test("commands and browsers need an IP, localhost or a configured name", () => {
  const known = ["127.0.0.1:26660", "[::1]:26660", "localhost", "10.1.2.3:80", "Mirror.example:1"];
  const strange = ["evil.example:26660", "127.0.0.1.evil.example", ""];
  check("POST", true, [...known, {}]);
  check("POST", false, strange);
  for (const method of ["GET", "HEAD"]) {
    check(
      method,
      true,
      known.map((host) => ({ host, ...browser })),
    );
    check(
      method,
      false,
      strange.flatMap((host) => [
        { host, ...browser },
        { host, "accept-language": "" },
      ]),
    );
  }
  check("GET", true, [{ host: "127.0.0.1:1", "sec-fetch-site": "none", ...browser }]);
});

test("a scraper may use any name of the host", () => {
  const scraper = { accept: "text/plain;version=0.0.4", "user-agent": "Prometheus/3.5.0" };
  check("GET", true, [{ host: "r1.dc.example:26660", ...scraper }, "r1", "r1.dc.example", {}]);
});

test("a page of another origin is refused under every name", () => {
  for (const method of ["GET", "POST"])
    check(method, false, [
      { host: "127.0.0.1:1", origin: "http://evil.example" },
      { host: "127.0.0.1:1", origin: "null" },
      { host: "localhost", "sec-fetch-site": "cross-site" },
      { host: "localhost", "sec-fetch-site": "same-site" },
    ]);
});
