// Tier: quick
import assert from "node:assert/strict";
import { mkdir, mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { fileURLToPath } from "node:url";
import type { Ecosystem, Got, TimeLimit } from "../support/clients/ecosystem.ts";
import { ecosystems } from "../support/clients/ecosystems.ts";
import { LightProcess } from "../support/hosts/light.ts";
import { type Net, startNet } from "../support/hosts/net.ts";
import { FaultyMirror, type MirrorFault, mirrorFaults } from "../support/http/faulty-mirror.ts";
import { isLong, isQuick, tier } from "../support/scope.ts";
import { needing, needTools } from "../support/tools.ts";

const table = fileURLToPath(new URL("../../../docs/reference/clients.md", import.meta.url));

type Row = Record<MirrorFault, { direct: Got; light: Got }>;

/**
 * A quick run checks that the most common clients get right bytes through light, though their first mirror lies. An
 * ordinary one tries all clients, and also without light. A long run fills the whole table.
 */
const faults: readonly MirrorFault[] = isLong
  ? mirrorFaults
  : isQuick
    ? ["corrupt"]
    : ["honest", "corrupt"];
/** Some clients would wait for the slow mirror for days. */
const slowLimit: TimeLimit = { timeoutMs: 12_000 };
const common = ["curl", "git", "apt", "npm"];
const when = (tree: string, { tools }: Ecosystem): { readonly skip?: string } =>
  common.includes(tree) ? needing(...tools) : tier("ci");
const tried = [...ecosystems].filter(([tree, ecosystem]) => !("skip" in when(tree, ecosystem)));

/** Records what each client does with failing mirrors, and checks that it gets right bytes through `smalti light`. */
describe("real, unmodified clients", () => {
  let net: Net;
  let work: string;
  const rows = new Map<string, Row>();
  const mirrors = new Map<MirrorFault, FaultyMirror>();
  const lights = new Map<MirrorFault, LightProcess>();

  before(async () => {
    needTools(...new Set(tried.flatMap(([, { tools }]) => tools)));
    work = await mkdtemp(join(tmpdir(), "smalti-clients-"));
    net = await startNet({ writers: 1, readers: 1 });
    for (const generation of [1, 2] as const) {
      for (const [tree, ecosystem] of tried) {
        await mkdir(join(work, tree, tree), { recursive: true });
        await ecosystem.make(join(work, tree, tree), generation);
      }
      if (isQuick && generation === 1) continue;
      for (const [tree] of tried) await net.must("publish", join(work, tree, tree), tree);
    }
    await net.agree((isQuick ? 1 : 2) * tried.length);
    const reader = net.host("r0").http;
    for (const fault of faults) {
      const mirror = await FaultyMirror.open(reader);
      // At this height, all trees have their first generation.
      mirror.staleAt = ecosystems.size;
      mirrors.set(fault, mirror);
      mirror.fault = fault;
      const light = await LightProcess.start(net, [mirror.url, reader], {
        state: join(work, `light-${fault}`),
      });
      lights.set(fault, light);
    }
  });
  after(async () => {
    for (const light of lights.values()) await light.end();
    for (const mirror of mirrors.values()) await mirror.close();
    await net.stop();
    await rm(work, { recursive: true, force: true });
  });

  async function fetched(
    tree: string,
    ecosystem: Ecosystem,
    base: string,
    limit?: TimeLimit,
  ): Promise<Got> {
    const into = await mkdtemp(join(work, tree, "into-"));
    // OCI clients add /v2/ themselves.
    return ecosystem.fetch(tree === "v2" ? base : `${base}/${tree}`, into, limit);
  }

  /** Tries up to three times, because a client may time out on a busy machine. */
  async function got(tree: string, ecosystem: Ecosystem, base: string): Promise<Got> {
    for (let tries = 3; ; tries--) {
      const seen = await fetched(tree, ecosystem, base);
      if (seen !== "refused" || tries === 1) return seen;
    }
  }

  for (const [tree, ecosystem] of ecosystems)
    test(`${ecosystem.name} gets right bytes through light`, when(tree, ecosystem), async () => {
      const row = {} as Row;
      const one = async (fault: MirrorFault): Promise<void> => {
        const [mirror, light] = [mirrors.get(fault), lights.get(fault)];
        assert.ok(mirror && light);
        const directly: typeof fetched = fault === "honest" ? got : fetched;
        const limit = fault === "slow" ? slowLimit : undefined;
        // Only the table needs to know what a client does with wrong bytes.
        const isAsked = isLong || fault !== "corrupt";
        const direct = isAsked ? await directly(tree, ecosystem, mirror.url, limit) : "refused";
        const isThrough = isLong || fault !== "honest";
        row[fault] = {
          direct,
          light: isThrough ? await got(tree, ecosystem, light.url) : direct,
        };
      };
      // The client of the slow mirror mostly waits, so it runs beside the others.
      const slow = isLong ? one("slow") : undefined;
      for (const fault of faults) if (fault !== "slow") await one(fault);
      await slow;
      rows.set(tree, row);
      for (const fault of faults)
        assert.equal(
          row[fault].light,
          "new",
          `${fault} first mirror, through light: ${JSON.stringify(row)}`,
        );
      if (isQuick) return;
      assert.equal(row.honest.direct, "new");
      if (!isLong) return;
      // nix requests content by hash, which a stale mirror lacks. The others get a complete old state.
      assert.equal(row.stale.direct, tree === "nix" ? "refused" : "old");
      for (const fault of ["truncated", "slow", "dead"] as const)
        assert.notEqual(row[fault].direct, "new", fault);
    });

  if (isLong)
    test("docs/reference/clients.md matches the results", async () => {
      const page = pageOf(rows);
      if (process.env["UPDATE"] !== undefined) await writeFile(table, page);
      assert.equal(
        await readFile(table, "utf8"),
        page,
        "update it with: UPDATE=1 npm run test:clients",
      );
    });
});

const words: Readonly<Record<Got, string>> = {
  new: "right bytes",
  old: "**old bytes**, unnoticed",
  refused: "refused",
  wrong: "**wrong bytes**, unnoticed",
};

function pageOf(rows: ReadonlyMap<string, Row>): string {
  const head = [
    "client",
    ...mirrorFaults.map((fault) => `${fault} mirror`),
    "any of them, through `smalti light`",
  ];
  const lines = [...ecosystems].map(([tree, { name }]) => {
    const row = rows.get(tree);
    const isRight = row !== undefined && mirrorFaults.every((fault) => row[fault].light === "new");
    const direct = mirrorFaults.map((fault) =>
      row === undefined ? "?" : words[row[fault].direct],
    );
    return `| ${[name, ...direct, isRight ? "right bytes" : "**not right**"].join(" | ")} |`;
  });
  const how = [...ecosystems.values()].map(
    ({ name, lines: typed }) => `| ${name} | \`${typed}\` |`,
  );
  return `# Clients and failing mirrors

This page shows what unmodified clients do when their mirror fails. \`npm run test:clients\` runs them and compares the page with the results; with \`UPDATE=1\`, it writes the page.

Each archive has two generations, and every client requests the newest. Its mirror forwards requests to an honest reader, but has one of these faults:

- *corrupt* flips a bit in the middle of every response.
- *stale* serves the complete first generation.
- *truncated* ends every response half-way.
- *slow* sends one byte a second.
- *dead* does not listen.

"Refused" means that the client reported an error, or had not finished with the slow mirror after ${slowLimit.timeoutMs / 1000} seconds. In the last column, the client uses \`smalti light\` with the faulty mirror and an honest one.

| ${head.join(" | ")} |
|${head.map(() => "---").join("|")}|
${lines.join("\n")}

- **Only nix detects an old state**, since it requests content by hash. The others accept any complete state that was once valid. Signed expiry dates, such as apt's \`Valid-Until\`, limit its age.
- \`curl\` and \`wget\` verify nothing. pip verifies nothing if its index has no hashes.
- Many clients check files against an index from the same mirror. That detects accidents, but not a mirror that forges both. npm trusts every packument.
- \`smalti light\` protects them all: it verifies every byte against what 2f+1 writers signed.

## Commands

\`URL\` is the address of a reader, or \`http://127.0.0.1:8888\` for \`smalti light\`. The first component of the path is the tree.

| client | command or setting |
|---|---|
${how.join("\n")}
`;
}
