// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import { authHeaderFor, extractCredentials } from "../../../src/app/shared/http/index.ts";

test("a login belongs to its address and what is below it", () => {
  assert.equal(extractCredentials("http://a:1@logins.example/one"), "http://logins.example/one");
  extractCredentials("http://b:2%@logins.example/two/");
  const at = (path: string) => authHeaderFor(`http://logins.example${path}`)["authorization"];
  assert.equal(at("/one/.smalti/head?x=1"), `Basic ${btoa("a:1")}`);
  assert.equal(at("/two/file"), `Basic ${btoa("b:2%")}`);
  for (const other of ["/once", "/", ".other.example/one/"]) assert.equal(at(other), undefined);
});
