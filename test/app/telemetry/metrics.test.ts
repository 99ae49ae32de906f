// Tier: quick
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { before, describe, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { createMetrics } from "../../../src/app/host/telemetry/index.ts";
import { until } from "../../support/until.ts";

/** Names that say the opposite of the type. Dashboards use them, so they stay, without a type. */
const misnamed = /^(smalti_link_sent_bytes|nodejs_active_\w+_total)$/;

describe("the metrics of a host, as Prometheus reads them", () => {
  const metrics = createMetrics();
  /** Name → type, in the exposition. */
  const types = new Map<string, string>();

  before(async () => {
    for (const [, name = "", type = ""] of (await metrics.registry.metrics()).matchAll(
      /^# TYPE (\S+) (\S+)$/gm,
    ))
      types.set(name, type);
    assert.ok(types.size > 50, `${types.size} metrics`);
  });

  test("counters, and only they, are named _total", () => {
    for (const [name, type] of types)
      if (!misnamed.test(name))
        assert.equal(type === "counter", name.endsWith("_total"), `${name} is a ${type}`);
      else assert.equal(type, "untyped", name);
  });

  test("docs/reference/metrics.md has each metric of smalti with its type", () => {
    const path = fileURLToPath(new URL("../../../../docs/reference/metrics.md", import.meta.url));
    const rows = readFileSync(path, "utf8").matchAll(/^\| `(\w+)(?:\{.*\})?` \| (\w+) \|/gm);
    const documented = [...rows].map(([, name, type]) => `${name} ${type}`);
    const exported = [...types].filter(([name]) => name.startsWith("smalti_"));
    assert.deepEqual(documented.sort(), exported.map((pair) => pair.join(" ")).sort());
  });

  test("a total that another part counts is shown as it is", async () => {
    for (const total of [5, 8, 2]) {
      metrics.linkBytes.set(total);
      for (const suffix of ["", "_total"])
        assert.match(
          await metrics.registry.metrics(),
          new RegExp(`^smalti_link_sent_bytes${suffix} ${total}$`, "m"),
        );
    }
  });
});

test("the lag of the event loop does not contain the time between two samples", async () => {
  const { registry } = createMetrics();
  const isSmall = async (): Promise<boolean> => {
    await sleep(600);
    const least = /^nodejs_eventloop_lag_min_seconds (\S+)$/m.exec(await registry.metrics())?.[1];
    return Number(least) >= 0 && Number(least) < 0.25;
  };
  await until(isSmall, 10_000, "a sample without the time between two");
});
