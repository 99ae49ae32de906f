// Tier: quick
import assert from "node:assert/strict";
import dns from "node:dns";
import { type TestContext, test } from "node:test";
import { sendRequest } from "../../../src/app/shared/http/index.ts";
import { SourceSsrfGuard } from "../../../src/app/shared/import/ssrf-guard.ts";
import { dial } from "../../../src/io/dial/index.ts";
import { NameResolver } from "../../../src/io/dial/resolver.ts";

const at = (address: string) => [{ address, family: 4 }];

/** Replaces the system's resolver. Returns the callbacks of its running lookups. */
function hangingLookups(t: TestContext) {
  const running: ((error: unknown, addresses?: unknown) => void)[] = [];
  t.mock.method(dns, "lookup", (...args: never[]) => running.push(args[2] as never));
  t.after(() => {
    for (const done of running) done({ code: "EAI_AGAIN" });
  });
  return running;
}

test("dials of a name that time out share one lookup", async (t) => {
  const running = hangingLookups(t);
  for (let i = 0; i < 5; i++)
    await assert.rejects(dial("dead.invalid", { connect: assert.fail, timeoutMs: 1 }), {
      code: "SILENT",
    });
  assert.equal(running.length, 1);
});

test("the last addresses count while lookups hang or fail, until the name changes or is gone", async (t) => {
  const running = hangingLookups(t);
  const { trusted } = new NameResolver();
  const lookUp = (error: unknown, addresses?: unknown) => {
    const result = trusted("writer.invalid");
    running.pop()?.(error, addresses);
    return result;
  };
  await lookUp(null, at("127.0.0.2"));
  assert.deepEqual(await trusted("writer.invalid"), at("127.0.0.2"));
  running.pop()?.(null, at("127.0.0.3"));
  await new Promise(setImmediate);
  assert.deepEqual(await lookUp({ code: "EAI_AGAIN" }), at("127.0.0.3"));
  assert.deepEqual(await lookUp(null, at("127.0.0.4")), at("127.0.0.4"));
  for (const code of ["ENOTFOUND", "EAI_AGAIN"]) await assert.rejects(lookUp({ code }), { code });
});

test("names from strangers take one lookup of the system, and the others still pass the SSRF guard", async (t) => {
  const running = hangingLookups(t);
  const { prototype } = dns.promises.Resolver;
  t.mock.method(prototype, "resolve4", async () => ["127.0.0.1"]);
  t.mock.method(prototype, "resolve6", () => Promise.reject({ code: "ENODATA" }));
  for (let i = 0; i < 5; i++)
    await assert.rejects(
      sendRequest(`http://m${i}.invalid/`, { timeoutMs: 50, ssrfGuard: () => false }),
      { code: i === 0 ? "SILENT" : "WITHIN_NETWORK" },
    );
  assert.equal(running.length, 1);
});

test("the checks of an import behind a proxy take one lookup of the system at a time", async (t) => {
  const running = hangingLookups(t);
  const guard = new SourceSsrfGuard({ url: "http://source.invalid", login: undefined, also: [] });
  const checks = [0, 1, 2].map((i) => guard.checkProxiedHost(new URL(`http://t${i}.invalid`)));
  for (const check of checks) {
    await new Promise(setImmediate);
    assert.equal(running.length, 1);
    running.pop()?.(null, at("127.0.0.1"));
    await assert.rejects(check, /a private address/);
  }
});

test("a direct query fails with the codes of the system's resolver", async (t) => {
  hangingLookups(t);
  for (const method of ["resolve4", "resolve6"] as const)
    t.mock.method(dns.promises.Resolver.prototype, method, (code: string) =>
      Promise.reject({ code }),
    );
  const { untrusted } = new NameResolver();
  untrusted("hangs.invalid").catch(() => undefined);
  await assert.rejects(untrusted("ESERVFAIL"), { code: "EAI_AGAIN" });
  await assert.rejects(untrusted("ENODATA"), { code: "ENOTFOUND" });
});
