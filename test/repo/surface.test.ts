// Tier: quick
import assert from "node:assert/strict";
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { Command } from "commander";
import { schema as configSchema } from "../../src/app/host/config/config.ts";
import { openAdmin } from "../../src/app/host/node/admin.ts";
import { openGateway } from "../../src/app/host/node/http.ts";
import { createMetrics } from "../../src/app/host/telemetry/index.ts";
import { formatGenesis } from "../../src/app/shared/genesis/index.ts";
import { allCommands } from "../../src/cli/command-table.ts";
import { exitCodeOf } from "../../src/cli/lib/output.ts";
import { createKeyFile } from "../../src/io/files/index.ts";
import { jsonOutputSurface } from "../support/json-surface.ts";
import { librarySurface } from "../support/library-surface.ts";
import { castOf } from "../support/mirror/evidence-cast.ts";
import {
  commandSurface,
  compareSurface,
  configSurface,
  jsonSurface,
  routeSurface,
  type Surface,
} from "../support/surface.ts";

const root = fileURLToPath(new URL("../../..", import.meta.url));
const record = join(root, "test/core/surface.txt");
const declarations = (path: string): string => join(root, "dist", path, "index.d.ts");
const doors = {
  smalti: declarations("src"),
  "smalti/client": declarations("src/app/client/browser"),
  "smalti/conformance": declarations("testing/conformance"),
  "smalti/testing": declarations("testing/network"),
};

/** JSON that hosts answer → the type of its members. */
const answers = {
  "status.json": "HostStatus",
  "mirrors.json[]": "MirrorRow",
  "opinions.json": "OpinionsReport",
  "opinions.json.convicted[]": "ConvictionRow",
  "evidence[]": "EvidenceRow",
  "splits.json": "SplitsReport",
  "splits.json.plans[]": "PlanRow",
  "epoch.json": "EpochReport",
};

function declared(): Surface {
  const found = librarySurface({ ...doors, answers: declarations("src/app/shared/api") });
  const { answers: types = [], ...library } = Object.fromEntries(found);
  return {
    ...library,
    "JSON answers": Object.entries(answers).flatMap(([name, type]) =>
      types.flatMap((line) => (line.startsWith(`${type}.`) ? [line.replace(type, name)] : [])),
    ),
  };
}

async function routes(): Promise<Surface> {
  const gateway = await openGateway(() => ({}) as never, { host: "127.0.0.1", port: 0 });
  await gateway.server.close();
  const parts = { config: { admin: { listen: "127.0.0.1:0", hosts: [] } }, metrics: {} };
  const admin = await openAdmin(parts as never, () => ({}) as never);
  await admin.server.close();
  return {
    "HTTP, public port": routeSurface(gateway.server.printRoutes()),
    "HTTP, admin port": routeSurface(admin.server.printRoutes()),
  };
}

async function commands(): Promise<Surface> {
  const program = new Command("smalti");
  for (const { load } of allCommands) (await load())(program);
  const codes = readFileSync(join(root, "docs/reference/errors.md"), "utf8").matchAll(
    /`([A-Z][A-Z0-9_]+)`/g,
  );
  const sources = readdirSync(join(root, "src/cli"), { recursive: true, encoding: "utf8" }).filter(
    (name) => name.endsWith(".ts"),
  );
  const read = sources.flatMap((name) => [
    ...readFileSync(join(root, "src/cli", name), "utf8").matchAll(/\benv\["(\w+)"\]/g),
  ]);
  return {
    "command line": commandSurface(program),
    "exit codes": [...codes].flatMap(([, code = ""]) =>
      exitCodeOf({ code }) === 1 ? [] : [`${exitCodeOf({ code })} ${code}`],
    ),
    "environment variables": read.map(([, name = ""]) => name),
  };
}

async function files(): Promise<Surface> {
  const { genesis } = castOf().network;
  const publishers = [{ key: genesis.writers[0]?.nodeKey, name: "x", trees: ["x"], perHour: 1 }];
  const whole = { ...genesis, threshold: 1, epochMs: 60_000, publishers };
  const directory = mkdtempSync(join(tmpdir(), "smalti-surface-"));
  const file = join(directory, "key.json");
  await createKeyFile(file, "publisher");
  const key: unknown = JSON.parse(readFileSync(file, "utf8"));
  rmSync(directory, { recursive: true });
  return {
    "config.toml": configSurface(configSchema),
    "genesis.json": jsonSurface(JSON.parse(formatGenesis(whole as typeof genesis))),
    "key files": jsonSurface(key),
  };
}

async function metrics(): Promise<Surface> {
  const all = await createMetrics().registry.getMetricsAsArray();
  const own = all.filter(({ name }) => name.startsWith("smalti_"));
  return {
    metrics: own.flatMap((metric) => {
      const { labelNames } = metric as { labelNames?: readonly string[] };
      return [metric.name, ...(labelNames ?? []).map((label) => `${metric.name} {${label}}`)];
    }),
  };
}

test("everything that programs use of a release is still there (surface.txt)", async () => {
  const present = {
    ...declared(),
    ...(await commands()),
    ...(await routes()),
    ...(await files()),
    ...(await metrics()),
    ...jsonOutputSurface(root),
  };
  const before = readFileSync(record, "utf8");
  const { broken, updated } = compareSurface(before, present);
  if (process.env["UPDATE"] === "1") writeFileSync(record, updated);
  assert.deepEqual(
    broken,
    [],
    `programs that were written for a release break:\n  ${broken.join("\n  ")}\nGive it back, marked @deprecated if there is something better. If its result was wrong, write "# gone: REASON" behind its line in test/core/surface.txt. What has to be required gets "(required)" there.`,
  );
  assert.equal(
    process.env["UPDATE"] === "1" ? updated : before,
    updated,
    "what is new is not recorded yet: npm run build && UPDATE=1 node --test dist/test/repo/surface.test.js",
  );
});

const small = `# How to read it.

[verbs]
r1 get
r1 get --all
r2 get --new # gone: it did nothing
next get --wip
`;
const breaksOf = (...verbs: readonly string[]): readonly string[] =>
  compareSurface(small, { verbs }).broken;

test("what a release had may not go, and nothing new may be demanded of its users", () => {
  assert.deepEqual(breaksOf("get", "get --all"), []);
  assert.deepEqual(breaksOf("get"), ["[verbs] get --all was removed; programs use it since r1"]);
  const demand = "is required now; earlier programs do not give it";
  assert.deepEqual(breaksOf("get", "get --all (required)"), [`[verbs] get --all ${demand}`]);
  assert.deepEqual(breaksOf("get", "get --all", "get --key (required)"), [
    `[verbs] get --key ${demand}`,
  ]);
  assert.deepEqual(breaksOf("get", "get --all", "put", "put --key (required)"), []);
  assert.equal(compareSurface(small, {}).broken.length, 2, "a section may not go either");
});

test("the record takes up what is new, and keeps both sides of a merge", () => {
  const verbs = ["get", "get --all", "put"];
  const updated =
    "# How to read it.\n\n[verbs]\nr1 get\nr1 get --all\nr2 get --new # gone: it did nothing\nnext put\n";
  assert.equal(compareSurface(small, { verbs }).updated, updated);
  const conflict = small
    .replace("next", "<<<<<<< HEAD\nnext put\n=======\nnext")
    .concat(">>>>>>> b\n");
  assert.equal(compareSurface(conflict, { verbs }).updated, updated);
  assert.equal(compareSurface(updated, { verbs }).updated, updated);
});

test("updating the record hides no break", () => {
  const verbs = ["get (required)", "get --key (required)"];
  const { broken, updated: record } = compareSurface(small, { verbs });
  assert.equal(broken.length, 3);
  assert.deepEqual(compareSurface(record, { verbs }).broken, broken);
});
