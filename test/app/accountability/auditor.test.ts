import assert from "node:assert/strict";
import dns from "node:dns";
import { test } from "node:test";
import { Auditor } from "../../../src/app/host/accountability/auditor.ts";
import { Challenger } from "../../../src/app/host/accountability/challenger.ts";
import { serveFor } from "../../support/http/local-server.ts";

const slow = {
  "a mirror that never answers": { isFound: true },
  "a name server that never answers": { isFound: false },
};

for (const [name, { isFound }] of Object.entries(slow))
  test(`a stopping auditor neither waits for ${name} nor blames the mirror`, async (t) => {
    let begin: () => void = () => undefined;
    const begun = new Promise<void>((resolve) => {
      begin = resolve;
    });
    const url = await serveFor(t, () => begin());
    const lookup = t.mock.method(
      dns,
      "lookup",
      (_: string, __: unknown, done: (error: Error) => void) => {
        t.after(() => done(new Error("timeout")));
        begin();
      },
    );
    const due = [{ key: "mirror", url: isFound ? url : url.replace("127.0.0.1", "localhost") }];
    const parts = {
      neighbours: {
        roll: { takeDue: () => due.pop(), recordOutcome: assert.fail, forget: assert.fail },
      },
      archive: { isAvoided: () => false },
      writer: { push: () => assert.fail() },
      nodeKey: { publicKey: "writer" },
      network: { writers: [] },
      log: { warn: assert.fail },
    };
    const challenger = new Challenger(parts as never);
    const auditor = new Auditor({ ...parts, challenger } as never);
    const end = new AbortController();
    auditor.start(end.signal);
    await begun;
    assert.equal(lookup.mock.callCount(), isFound ? 0 : 1);
    const startedMs = performance.now();
    end.abort();
    await auditor.stop();
    assert.ok(performance.now() - startedMs < 1000);
  });
