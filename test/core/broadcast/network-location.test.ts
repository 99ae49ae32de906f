// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import { networkLocation } from "../../../src/core/broadcast/index.ts";

test("all spellings of a URL belong to the same network", () => {
  const spellings = {
    "203.0": [
      "203.0.113.7",
      "3405803783",
      "0xcb007107",
      "0313.0.0161.7",
      "203.0.28935",
      "u@203.0.113.7",
    ],
    "2001:db8": ["[2001:db8::1]", "[2001:0DB8:0:0::1]", "[2001:db8:7::]"],
    "example.org": ["example.org", "a.EXAMPLE.org", "b.example.org.", "c.example.org:8080/path"],
  };
  for (const [place, hosts] of Object.entries(spellings))
    for (const host of hosts) assert.equal(networkLocation(`http://${host}`), place, host);
});
