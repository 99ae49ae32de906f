// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import { Registry } from "prom-client";
import { parseConfig } from "../../../src/app/host/config/config.ts";
import { CombinedFormat } from "../../../src/app/host/gateway/traffic/combined-format.ts";
import { TreeTraffic } from "../../../src/app/host/telemetry/tree-traffic.ts";

test("the access log names the nearest address that is not a trusted proxy", () => {
  const format = new CombinedFormat(["127.0.0.1", "10.0.0.0/8", "::1"]);
  for (const [peer, forwardedFor, client] of [
    ["192.0.2.1", "192.0.2.2", "192.0.2.1"],
    ["::ffff:192.0.2.1", undefined, "192.0.2.1"],
    ["::ffff:127.0.0.1", "192.0.2.3, 192.0.2.2, 10.1.1.1", "192.0.2.2"],
    ["::1", "192.0.2.2:5000, 10.1.1.1:80", "192.0.2.2"],
    ["::1", "[2001:db8::1]:5000", "2001:db8::1"],
    ["::1", "2001:db8::1%text", "2001:db8::1"],
    ["127.0.0.1", '192.0.2.2, "text', "127.0.0.1"],
  ])
    assert.equal(format.line({ peer, forwardedFor, line: "-" }, 200, 0).split(" ")[0], client);
});

test("trees after the first 256 share one label", async () => {
  const registry = new Registry();
  const traffic = new TreeTraffic([registry]);
  for (let i = 0; i < 300; i++) traffic.tallyFor(`tree${i}`, () => true).add(200, 1);
  assert.match(await registry.metrics(), /bytes_total\{tree="\.other"\} 44$/m);
});

test("a malformed pattern in [http] immutable is refused", () => {
  for (const value of ['["pool/[a"]', '[""]', "[1]", '"pool/**"'])
    assert.throws(
      () => parseConfig(`version = 1\nrole = "reader"\nhttp.immutable = ${value}`, "config"),
      {
        code: "CONFIG_MALFORMED",
        message: /http\.immutable/,
      },
    );
});
