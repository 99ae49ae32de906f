import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { hasRule, protocolVersions } from "../../src/core/base/index.ts";

const read = (path: string): string =>
  readFileSync(new URL(`../../../${path}`, import.meta.url), "utf8");

/** The table `introducedIn`, which its module does not export: the protocol version that introduced each rule. */
export function introducedIn(): ReadonlyMap<string, number> {
  const source = read("src/core/base/protocol-version.ts");
  const [, table = ""] = /^const introducedIn = \{\n(.*?)^\}/ms.exec(source) ?? [];
  const rows = table.replaceAll(/\/\*\*.*?\*\/|\/\/[^\n]*/gs, "").split(",");
  const rules = rows.slice(0, -1).map((row) => {
    const [, rule, version] = /^(\w+): (\d+)$/.exec(row.trim()) ?? assert.fail(row);
    const [name, protocol] = [rule as Parameters<typeof hasRule>[0], Number(version)];
    assert.ok(hasRule(name, { protocol }) && !hasRule(name, { protocol: protocol - 1 }), name);
    return [name, protocol] as const;
  });
  assert.ok(rules.length > 0 && rows.at(-1)?.trim() === "", "the whole table was read");
  return new Map(rules);
}

/** The newest protocol version whose first release, by `docs/operating/upgrade.md`, is not later than this package. */
export function newestReleasedProtocol(): number {
  const { version: own } = JSON.parse(read("package.json"));
  const isOut = (release: string): boolean =>
    release.localeCompare(own, "en", { numeric: true }) <= 0;
  if (isOut(protocolVersions.newestSince)) return protocolVersions.newest;
  const rows = [...read("docs/operating/upgrade.md").matchAll(/^\| (\d+) \| ([\d.]+) \|/gm)];
  return Math.max(...rows.filter(([, , release = ""]) => isOut(release)).map(([, v]) => Number(v)));
}
