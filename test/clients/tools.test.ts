// Tier: ci
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { existsSync, realpathSync } from "node:fs";
import { test } from "node:test";
import { needTools, packages, type Tool } from "../support/tools.ts";

const linesOf = (command: string, ...args: readonly string[]): readonly string[] =>
  spawnSync(command, args, { encoding: "utf8", maxBuffer: 1 << 28 }).stdout.split("\n");

/** The Debian packages that have each tool; none of those that this machine has from elsewhere. */
function ownersOf(tools: readonly Tool[]): ReadonlyMap<Tool, readonly string[]> {
  const paths = new Map(
    tools.map((tool) => {
      const found = ["/usr/bin", "/usr/sbin"].map((at) => `${at}/${tool}`).find(existsSync);
      // Debian names files of some packages without /usr, and links by their target.
      const all =
        found === undefined ? [] : [found, found.replace(/^\/usr/, ""), realpathSync(found)];
      return [tool, all];
    }),
  );
  const owners = new Map<string, readonly string[]>();
  for (const line of linesOf("dpkg", "-S", ...[...paths.values()].flat())) {
    const at = line.lastIndexOf(": ");
    const names = line.slice(0, Math.max(0, at)).split(", ");
    owners.set(
      line.slice(at + 2),
      names.map((name) => name.replace(/:.*/, "")),
    );
  }
  return new Map(
    tools.map((tool) => [tool, (paths.get(tool) ?? []).flatMap((path) => owners.get(path) ?? [])]),
  );
}

test("each tool that tests ask for is in a package that they install", () => {
  const tools = (Object.keys(packages) as Tool[]).filter((tool) => packages[tool].length > 0);
  needTools(...tools);
  const all = ownersOf(tools);
  let known = 0;
  for (const tool of tools) {
    const owners = all.get(tool) ?? [];
    const wanted: readonly string[] = packages[tool];
    if (owners.length === 0) continue;
    known++;
    if (owners.some((owner) => wanted.includes(owner))) continue;
    const depends = ["depends", "--recurse", "--important", "--installed", ...wanted];
    const installed = linesOf("apt-cache", ...depends);
    const isIn = owners.some((owner) => installed.includes(owner));
    assert.ok(isIn, `${tool} is in ${owners.join(", ")}, not in ${packages[tool].join(", ")}`);
  }
  assert.ok(known > 20, `${known} tools are Debian's`);
});
