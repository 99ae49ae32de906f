import assert from "node:assert/strict";
import { test } from "node:test";
import { fanOut, OrderedSelector } from "../../../src/app/shared/http/index.ts";

test("a host that is named twice does not keep the next one from being asked", async () => {
  const request = async (host: string) => (host === "b" ? host : Promise.reject(new Error("down")));
  const { responses } = await fanOut({ selector: new OrderedSelector(["a", "a", "b"]), request });
  assert.deepEqual([...responses.values()], ["b"]);
});
