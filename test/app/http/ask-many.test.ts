import assert from "node:assert/strict";
import { test } from "node:test";
import { askMany, InOrder } from "../../../src/app/shared/http/index.ts";

test("a host that is named twice does not keep the next one from being asked", async () => {
  const ask = async (host: string) => (host === "b" ? host : Promise.reject(new Error("down")));
  const { answers } = await askMany({ choice: new InOrder(["a", "a", "b"]), ask });
  assert.deepEqual([...answers.values()], ["b"]);
});
