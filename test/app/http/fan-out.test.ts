// Tier: quick
import assert from "node:assert/strict";
import { test } from "node:test";
import {
  failOver,
  fanOut,
  OrderedSelector,
  ServerError,
} from "../../../src/app/shared/http/index.ts";

test("a host that is named twice does not keep the next one from being asked", async () => {
  const request = async (host: string) => (host === "b" ? host : Promise.reject(new Error("down")));
  const { responses } = await fanOut({ selector: new OrderedSelector(["a", "a", "b"]), request });
  assert.deepEqual([...responses.values()], ["b"]);
});

test("busy servers are asked again, but one of them cannot delay the refusal of the others", async () => {
  const run = async (servers: string[]) => {
    let requests = 0;
    const { winner } = await failOver(servers, {
      stallMs: 1000,
      request: async (code) => {
        if (++requests <= servers.length) throw new ServerError("url", 503, code, "");
      },
    });
    return [winner !== undefined, requests];
  };
  assert.deepEqual(await run(["BUSY"]), [true, 2]);
  assert.deepEqual(await run(["BUSY", "NOT_FOUND", "GONE"]), [false, 3]);
});

test("the requests that are still open are aborted once enough hosts have responded", async () => {
  let open: AbortSignal | undefined;
  await fanOut({
    selector: new OrderedSelector(["hangs", "responds"], { atOnce: 2, enough: 1 }),
    request: (host, { signal }) =>
      new Promise((respond) => {
        if (host === "hangs") open = signal;
        else respond(host);
      }),
  });
  assert.equal(open?.aborted, true);
});
