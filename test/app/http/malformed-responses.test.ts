// Tier: quick
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { SourceKeys } from "../../../src/app/host/sync/source-keys.ts";
import { SourceOpinions } from "../../../src/app/host/sync/source-opinions.ts";
import { createMetrics } from "../../../src/app/host/telemetry/index.ts";
import { call, splitDocumentsEndpoint } from "../../../src/app/shared/api/index.ts";
import { getJsonObject, objectsIn, sendRequest } from "../../../src/app/shared/http/index.ts";
import { limits } from "../../../src/core/base/index.ts";
import { readGroup } from "../../../src/core/split/index.ts";
import { serveFor } from "../../support/http/local-server.ts";

const silent = (): void => undefined;

describe("unexpected responses of unknown servers", () => {
  test("only a JSON object is accepted as a response", async (t) => {
    let text = "";
    const url = await serveFor(t, (_, response) => response.end(text));
    for (text of ["null", "[]", "7", '"text"', "", "{"])
      await assert.rejects(getJsonObject(url), { code: "NOT_JSON" }, text);
    text = '{"height":1}';
    assert.deepEqual(await getJsonObject(url), { height: 1 });
  });

  test("only objects count as rows of a list, up to a limit", () => {
    for (const value of [undefined, null, 7, "text", { length: 2 }])
      assert.deepEqual(objectsIn(value, 9), []);
    assert.deepEqual(objectsIn([null, { a: 1 }, [2], "b", { c: 3 }], 4), [{ a: 1 }]);
  });

  test("no response about splits breaks the host that requested it", async (t) => {
    let text = "";
    const url = await serveFor(t, (_, response) => response.end(text));
    const fetchGroups = async () =>
      (await call(url, splitDocumentsEndpoint, {}).catch(() => [])).filter(
        (document) => readGroup(document, {} as never).ok,
      );
    const wires = [null, 7, "", "AAAA", "not base64!"].map((wire) => ({ wire }));
    for (const groups of [undefined, null, 7, {}, [null], ["text"], [[]], wires]) {
      text = JSON.stringify({ groups });
      assert.deepEqual(await fetchGroups(), [], text);
    }
    text = "null";
    assert.deepEqual(await fetchGroups(), []);
  });
});

describe("what a host stores about unknown servers", () => {
  test("an error message is truncated, and an invalid error code is replaced", async (t) => {
    const body = JSON.stringify({ code: "a\nb", message: "ä".repeat(400_000) });
    const url = await serveFor(t, (_, response) => response.writeHead(400).end(body));
    await assert.rejects(sendRequest(url), (error: Error & { code: string }) => {
      assert.equal(error.code, "HTTP");
      assert.ok(Buffer.byteLength(error.message) <= limits.errorMessageBytesMax + url.length + 2);
      return true;
    });
  });

  test("a reader stores no opinion on a host that its settings do not name", (t) => {
    const opinions = new SourceOpinions(["http://known"], () => false);
    const kept = t.mock.method(Map.prototype, "set");
    opinions.recordNoResponse("http://stranger", new Error("no answer"));
    assert.equal(kept.mock.callCount(), 0);
    opinions.recordNoResponse("http://known", new Error("no answer"));
    assert.equal(kept.mock.callCount(), 1);
  });

  test("the metrics do not grow with the number of source URLs", async () => {
    const { syncBytes, sources } = createMetrics();
    for (let i = 0; i < 1000; i++) syncBytes.inc({ peer: sources.labelFor(`http://${i}`) }, 1);
    const { values } = await syncBytes.get();
    assert.equal(values.length, 257);
    assert.deepEqual(values.at(-1), { value: 744, labels: { peer: "others" } });
    assert.equal(sources.labelFor("http://0"), "http://0");
  });

  test("a source that returned no valid key is asked again after a pause", async (t) => {
    const key = "ab".repeat(32);
    let asked = 0;
    let answered: () => void = silent;
    const url = await serveFor(t, (_, response) => {
      response.end(JSON.stringify({ nodeKey: asked++ === 0 ? null : key }), () => answered());
    });
    let nowMs = 0;
    t.mock.method(performance, "now", () => nowMs);
    const keys = new SourceKeys({ writers: [] } as never, undefined);
    const answer = (): Promise<void> => new Promise((done) => (answered = done));
    const first = answer();
    assert.equal(keys.keyOf(url), undefined);
    await first;
    nowMs += 1000;
    assert.equal(keys.keyOf(url), undefined);
    assert.equal(asked, 1, "the source was asked again at once");
    nowMs += 10_000;
    const second = answer();
    assert.equal(keys.keyOf(url), undefined);
    await second;
    while (keys.keyOf(url) === undefined) await new Promise(setImmediate);
    assert.equal(keys.keyOf(url), key);
    assert.equal(asked, 2);
  });

  test("a source in a private network is not asked for its key", async (t) => {
    const requested: string[] = [];
    const url = await serveFor(t, (request, response) => {
      requested.push(request.url ?? "");
      response.end("{}");
    });
    const keys = new SourceKeys({ writers: [] } as never, () => false);
    assert.equal(keys.keyOf(url), undefined);
    // A request for the key would have left before this one.
    await getJsonObject(`${url}/later`);
    assert.deepEqual(requested, ["/later"]);
  });
});
