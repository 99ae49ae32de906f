// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import * as fc from "fast-check";
import { openSource, withoutLogin } from "../../../src/app/shared/import/index.ts";
import { authorizationOf } from "../../../src/app/shared/import/login.ts";
import { redactLogins } from "../../../src/core/base/index.ts";
import { seedOf } from "../../support/seed.ts";

test("a password in the address of a source is sent to it, and stands nowhere else", () => {
  const { url, login } = withoutLogin("git", "https://mirror:p%40ss%20w%25rd@git.example/p.git");
  assert.equal(url, "https://git.example/p.git");
  assert.deepEqual(login, { user: "mirror", password: "p@ss w%rd" });
  assert.equal(authorizationOf({ user: "a", password: "b:c" }), "Basic YTpiOmM=");
});

test("addresses without a password stay as they are", () => {
  for (const url of [
    "git@host:p.git",
    "ssh://git@host/p.git",
    "rsync://user@host/m",
    "http://h/%7Ea",
  ])
    assert.deepEqual(withoutLogin("git", url), { url });
});

test("a password that would be recorded is refused", () => {
  assert.throws(() => withoutLogin("rsync", "rsync://user:word@host/m"), /RSYNC_PASSWORD/);
});

test("a stray percent sign leaves the rest of a password as it is", () => {
  assert.equal(withoutLogin("git", "https://u:7%k^m=%41@host/r").login?.password, "7%k^m=A");
});

test("a text loses the logins of its URLs, and nothing else", () => {
  const kept = "ssh@host http://host:1/@scope/name a://b c@d";
  assert.equal(
    redactLogins(`'http://u:1/a@b@host/r' ftp://token@host ${kept}`),
    `'http://…@host/r' ftp://…@host ${kept}`,
  );
});

test("a password that begins with a slash is refused", () => {
  assert.throws(() => withoutLogin("git", "https://user:/word@host/r"), /and \/ as %2F/);
});

test("a user may be named with a Windows domain", () => {
  assert.deepEqual(withoutLogin("git", "https://CORP\\bob:a\\b@git.example/p.git"), {
    url: "https://git.example/p.git",
    login: { user: "CORP\\bob", password: "a\\b" },
  });
});

test("no spelling of a login leaves its password in the address or in an error", async () => {
  const schemes = ["https://", "HTTP://", "ftp://", "ssh://", "hg::https://", "http::http://"];
  const text = fc.string({ unit: fc.constantFrom(..."\\@:#?%[] \t1a"), maxLength: 3 });
  const hosts = fc.constantFrom("host", "host:1", "[::1]", "[fe80::1%25lo]");
  const parts = fc.tuple(fc.constantFrom(...schemes), text, text, text, hosts);
  await fc.assert(
    fc.asyncProperty(parts, async ([scheme, user, before, after, host]) => {
      const open = async () => {
        const spec = withoutLogin("git", `${scheme}${user}:${before}secret${after}@${host}/r`);
        await openSource({ kind: "git", ...spec });
        return spec.url;
      };
      assert.doesNotMatch(await open().catch(String), /secret/);
    }),
    { numRuns: 3000, seed: seedOf("logins") },
  );
});
