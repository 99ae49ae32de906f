// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import { Author } from "../../../src/core/base/index.ts";
import { defaultDetector } from "../../../src/core/opinion/index.ts";
import { Opinions } from "../../../src/core/replica/opinions.ts";
import { castOf } from "../../support/mirror/evidence-cast.ts";

test("a host that has just started shows no opinion on writers that have not answered yet", () => {
  const { network, verifier, signer } = castOf();
  const opinions = new Opinions(
    {
      network,
      verifier,
      author: Author(0),
      hostSigner: signer("w0 node"),
      detector: defaultDetector,
      isPublishing: true,
      matrix: new Map(),
    },
    0,
  );
  const shownAt = (atMs: number): string[] => {
    opinions.monitor.poll(atMs);
    return opinions.views(0).map(({ about, opinion }) => `${about} ${opinion}`);
  };
  assert.deepEqual(shownAt(5000), []);
  assert.deepEqual(opinions.monitor.shunned, [1, 2, 3], "it does not wait for them");
  opinions.monitor.onLinks(new Set([Author(1)]), 6000);
  assert.deepEqual(shownAt(6000), ["1 ok"]);
  assert.deepEqual(shownAt(defaultDetector.deadAfterMs).length, 3, "then silence counts");
});
