// Tier: ci
import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { importOnce } from "../../../src/app/client/import-run/index.ts";
import { startNet } from "../../support/hosts/net.ts";
import { serveFor } from "../../support/http/local-server.ts";

test("an import waits for another one of the same source, which writes the same partial files", async (t) => {
  const net = await startNet({ writers: 1, readers: 0 });
  t.after(() => net.stop());
  const [begun, resumed] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
  const url = await serveFor(t, async (request, response) => {
    if (request.url === "/")
      return void response.writeHead(200, { "content-type": "text/html" }).end('<a href="f">f</a>');
    response.write("first half, ");
    begun.resolve();
    await resumed.promise;
    response.end("second half");
  });
  const cache = join(net.directory, "cache");
  const first = net.must("import", "http", `${url}/`, "t", "--cache", cache);
  await begun.promise;
  const events: string[] = [];
  const note = (event: string): void => resumed.resolve(void events.push(event));
  await importOnce(
    { spec: { kind: "http", url: `${url}/` }, tree: "t" },
    { dryRun: true },
    {
      cache,
      filterIdentity: "",
      warn: (text) => note(text.split(" ", 1).join()),
      loadNetwork: () => assert.fail(),
      withProgress: (fetch) => {
        note("fetching");
        return fetch({});
      },
      publish: async () => undefined,
      merge: () => assert.fail(),
    },
  );
  await first;
  assert.deepEqual(events, ["waiting", "fetching"]);
  assert.equal(await net.must("cat", "t/f"), "first half, second half");
});
