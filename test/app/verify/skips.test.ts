// Tier: quick
import assert from "node:assert/strict";
import { createServer, type RequestListener } from "node:http";
import type { AddressInfo } from "node:net";
import { type TestContext, test } from "node:test";
import { EpochTrust, fetchSkips } from "../../../src/app/client/verify/index.ts";
import { toBase64 } from "../../../src/core/base/index.ts";
import { successorOf } from "../../../src/core/committee/index.ts";
import { append, emptyFrontier, inclusionProof, rootOf } from "../../../src/core/crypto/index.ts";
import { encodeLeaf, type SkipLeaf } from "../../../src/core/mirror/index.ts";
import { skipsPerPage, verifySkips } from "../../../src/core/proof/index.ts";
import { castOf, digestOf, noteOf, rootOfText } from "../../support/mirror/evidence-cast.ts";

const cast = castOf();

function skipAt(index: number, epoch = 0): SkipLeaf {
  const unit = {
    unit: "expiry",
    id: undefined,
    author: undefined,
    messageKind: undefined,
  } as const;
  return { ...unit, kind: "skip", epoch, commit: { index, digest: digestOf("a") }, tsMs: 1 };
}

/** A log of these skips with so many cosignatures, in the form of one long page. */
function pageOf(skips: readonly SkipLeaf[], cosignatures = 3) {
  const hashes = new Map<string, Uint8Array>();
  let log = emptyFrontier;
  for (const skip of skips) {
    const { frontier, stored } = append(log, encodeLeaf(skip));
    log = frontier;
    for (const { level, index, hash } of stored) hashes.set(`${level}/${index}`, hash);
  }
  const read = (level: number, index: number) => hashes.get(`${level}/${index}`) ?? assert.fail();
  const head = { origin: cast.network.origin, epoch: 0, size: log.size, root: rootOf(log) };
  return {
    checkpoint: noteOf(cast, head, cosignatures),
    skips: skips.map((skip, leafIndex) => ({
      leafIndex,
      leaf: toBase64(encodeLeaf(skip)),
      proof: inclusionProof(leafIndex, log.size, read).map(toBase64),
    })),
  };
}

function faultOf(page: Record<string, unknown>, from = 0, network = cast.network): string {
  const proven = verifySkips({ network, verifier: cast.verifier }, page, from);
  return proven.ok ? "none" : proven.error.code;
}

test("a skip counts only with its proof under a certified checkpoint", () => {
  const page = pageOf([skipAt(1), skipAt(2)]);
  const invented = { ...page.skips[0], leaf: toBase64(encodeLeaf(skipAt(3))) };
  assert.equal(faultOf(page), "none");
  assert.equal(faultOf(pageOf([skipAt(1)], 2)), "NO_QUORUM");
  assert.equal(faultOf({ ...page, skips: [invented] }), "WRONG_PROOF");
  assert.equal(faultOf(page, 1), "WRONG_PROOF", "a page that does not advance");
  assert.equal(faultOf({ ...page, skips: [null] }), "MALFORMED_PROOF");
});

test("a past committee cannot certify a skip for a later epoch", () => {
  const commit = { index: 5, digest: digestOf("last") };
  const next = successorOf(cast.network, {
    configuration: { ...cast.network.configuration, epoch: 1 },
    at: { size: 10, root: rootOfText("end"), note: "", commit },
    tsMs: 1,
  });
  assert.ok(next.ok);
  const faults = [skipAt(5), skipAt(6), skipAt(5, 1)].map((skip) =>
    faultOf(pageOf([skip]), 0, next.value),
  );
  assert.deepEqual(faults, ["none", "WRONG_PROOF", "WRONG_PROOF"]);
});

async function serve(t: TestContext, listener: RequestListener): Promise<string> {
  const server = createServer(listener);
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  t.after(() => server.close().closeAllConnections());
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
}

test("one honest server delivers all pages, beside one that hangs, withholds, lies or is old", async (t) => {
  const whole = pageOf(Array.from({ length: skipsPerPage + 2 }, (_, i) => skipAt(i)));
  const servers = await Promise.all([
    serve(t, () => undefined),
    serve(t, (_, response) => response.end('{"skips":[]}')),
    serve(t, (_, response) => response.end(JSON.stringify(pageOf([skipAt(999)], 2)))),
    serve(t, (_, response) => response.writeHead(404).end()),
    serve(t, ({ url = "" }, response) => {
      const skips = whole.skips.slice(Number(url.split("=")[1])).slice(0, skipsPerPage);
      response.end(JSON.stringify({ ...whole, skips }));
    }),
  ]);
  const commits: number[] = [];
  const completed = await fetchSkips(servers, {
    trust: new EpochTrust(cast),
    from: 0,
    onPage: (page) => void commits.push(...page.map(({ skip }) => skip.commit.index)),
  });
  assert.deepEqual([completed, commits], [3, [...whole.skips.keys()]]);
});
