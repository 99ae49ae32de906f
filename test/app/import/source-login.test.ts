// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import { withoutLogin } from "../../../src/app/shared/import/index.ts";
import { authorizationOf } from "../../../src/app/shared/import/login.ts";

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
