// Tier: long
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { fileURLToPath } from "node:url";
import { startNet } from "../support/hosts/net.ts";
import { needTools, runTool } from "../support/tools.ts";

const operating = fileURLToPath(new URL("../../../docs/operating/", import.meta.url));
const rules = join(operating, "alerts.yml");

/** A series of Prometheus in the notation of its tests, and its values at each minute. */
type Series = readonly (readonly [series: string, values: string])[];

/** What a network in trouble shows, and the only alert that it raises. */
const troubles: Readonly<Record<string, Series>> = {
  SmaltiHostDown: [['up{job="smalti",instance="w1"}', "0x180"]],
  SmaltiStalled: [
    ['smalti_writers_out{instance="w0"}', "2x180"],
    ['smalti_writers_out_max{instance="w0"}', "1x180"],
  ],
  SmaltiQuorumInDanger: [
    ['smalti_writers_out{instance="w0"}', "1x180"],
    ['smalti_writers_out_max{instance="w0"}', "1x180"],
  ],
  SmaltiNotSigning: [['smalti_consensus_signing{instance="w0",role="writer"}', "0x180"]],
  SmaltiBehind: [
    ['smalti_height{job="smalti",instance="w0"}', "0+1x180"],
    ['smalti_height{job="smalti",instance="r0"}', "7x180"],
  ],
  SmaltiConviction: [['smalti_convicted_hosts{instance="w0"}', "1x180"]],
  SmaltiFalseShare: [['smalti_share_faults_total{instance="w0"}', "0x60 1x120"]],
  SmaltiExecutionSkipped: [['smalti_execution_skips_total{instance="w0"}', "0x60 1x120"]],
  SmaltiSnapshotMissing: [['smalti_state_snapshot_missing{instance="w0"}', "1x180"]],
  SmaltiUpgradeRequired: [['smalti_upgrade_required{instance="r0"}', "1x180"]],
  SmaltiNotConfirmed: [['smalti_confirmed_timestamp_seconds{instance="w0"}', "60x180"]],
  SmaltiDiskFull: [
    ['smalti_disk_free_bytes{instance="r0"}', "1000000000x180"],
    ['smalti_disk_size_bytes{instance="r0"}', "100000000000x180"],
  ],
  SmaltiWrongAnswers: [['smalti_verify_failures_total{instance="r0",peer="r1"}', "0+1x180"]],
  SmaltiImportFailing: [
    ['smalti_import_consecutive_failures{tree="debian"}', "1x60 2x60 3x60"],
    ['smalti_import_consecutive_failures{tree="npm"}', "2x180"],
  ],
  SmaltiProblem: [['smalti_finding{code="update-stuck",severity="problem"}', "1x180"]],
  SmaltiWarning: [['smalti_finding{code="disk-low",severity="warning"}', "1x180"]],
};

describe("alerts and dashboard for Prometheus", () => {
  let work: string;
  /** The metrics of a healthy network. */
  let healthy: Series;
  const expositions: string[] = [];

  before(async () => {
    needTools("promtool");
    work = await mkdtemp(join(tmpdir(), "smalti-alerts-"));
    const net = await startNet({ writers: 4, readers: 1 });
    try {
      await net.must("publish", join(operating, "..", "concepts"), "docs");
      await net.agree(1);
      const scraped = [...net.hosts.values()].map(async ({ host }): Promise<Series> => {
        const text = await (await fetch(`${host.admin}/metrics`)).text();
        expositions.push(text);
        return seriesIn(text, host.name);
      });
      healthy = (await Promise.all(scraped)).flat();
    } finally {
      await net.stop();
    }
  });
  after(() => rm(work, { recursive: true, force: true }));

  /** Lets Prometheus look at these series for three hours, and compares the alerts that fire with `names`. */
  async function raises(series: Series, names: readonly string[]): Promise<void> {
    const file = join(work, "alerts.test.yml");
    const alerts = names.map((name) => ({ labels: `{alertname="${name}"}`, value: 1 }));
    // JSON is YAML, too.
    const text = JSON.stringify({
      rule_files: [rules],
      evaluation_interval: "1m",
      tests: [
        {
          interval: "1m",
          input_series: series.map(([name, values]) => ({ series: name, values })),
          promql_expr_test: [
            {
              expr: 'count by (alertname) (ALERTS{alertstate="firing"})',
              eval_time: "3h",
              exp_samples: alerts,
            },
          ],
        },
      ],
    });
    await writeFile(file, text);
    const { code, stdout, stderr } = await runTool("promtool", ["test", "rules", file]);
    assert.equal(code, 0, stdout + stderr);
  }

  test("the metrics of writers and readers pass promtool check metrics", () => {
    assert.equal(expositions.length, 5);
    for (const input of expositions) {
      const { status, stderr } = spawnSync("promtool", ["check", "metrics"], { input });
      assert.equal(status, 0, String(stderr));
    }
  });

  test("a healthy network raises none", async () => {
    assert.ok(healthy.length > 100);
    await raises(healthy, []);
  });

  test("hosts that are scraped at different moments are not behind", () =>
    raises(
      [
        ['smalti_height{job="smalti",instance="w0"}', "10+7x180"],
        ['smalti_height{job="smalti",instance="r0"}', "3+7x180"],
      ],
      [],
    ));

  test("every alert is raised by its trouble", async () => {
    const names = [...(await readFile(rules, "utf8")).matchAll(/- alert: (\w+)/g)].map(
      ([, name]) => name,
    );
    assert.deepEqual(names, Object.keys(troubles));
  });
  for (const [name, series] of Object.entries(troubles))
    test(`${name} is raised, and nothing else`, () => raises(series, [name]));

  test("alerts and dashboard use metrics that hosts have", async () => {
    const dashboard = await readFile(join(operating, "dashboard.json"), "utf8");
    const { panels } = JSON.parse(dashboard) as { panels: { targets: { expr: string }[] }[] };
    const queries = panels.flatMap(({ targets }) => targets.map(({ expr }) => expr));
    assert.ok(queries.length > 5);
    const file = join(work, "queries.yml");
    const records = queries.map((expr, i) => ({ record: `query:${i}`, expr }));
    await writeFile(file, JSON.stringify({ groups: [{ name: "queries", rules: records }] }));
    const { code, stdout, stderr } = await runTool("promtool", ["check", "rules", file]);
    assert.equal(code, 0, stdout + stderr);
    const documented = await readFile(join(operating, "..", "reference", "metrics.md"), "utf8");
    const used = `${queries.join(" ")} ${await readFile(rules, "utf8")}`.matchAll(/smalti_\w+/g);
    for (const [name] of used)
      assert.ok(documented.includes(name.replace(/_bucket$/, "")), `${name} is documented`);
  });
});

/** The metrics that a host prints, with its name, as if they stayed as they are. */
function seriesIn(text: string, instance: string): Series {
  const nowS = Date.now() / 1000;
  return text.split("\n").flatMap((line) => {
    const [, name, labels = "", value = ""] = /^(smalti_\w+)(?:\{(.*)\})? (\S+)$/.exec(line) ?? [];
    if (name === undefined || name.endsWith("_bucket")) return [];
    const own = [`job="smalti"`, `instance="${instance}"`, ...(labels === "" ? [] : [labels])];
    // Tests of Prometheus begin in 1970.
    const values = name.endsWith("_timestamp_seconds")
      ? `${Math.round(Number(value) - nowS)}+60x180`
      : `${value}x180`;
    return [[`${name}{${own.join(",")}}`, values]] as const;
  });
}
