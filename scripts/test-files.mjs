// Finds the test files, and reads what `scripts/test-plan.mjs` needs to know about each.
import { readdirSync, readFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { fileURLToPath } from "node:url";
import { isPure, isUnit, parseTierLine } from "./test-plan.mjs";

const root = fileURLToPath(new URL("..", import.meta.url));
const read = (path) => readFileSync(join(root, path), "utf8");

/** Returns the path of a built test file within the repository. */
export const builtPathOf = (name) => `dist/test/${name}.test.js`;

/** Whether a test file has more tests, or draws more cases, in longer runs. */
const dependsOnScope = (path) => /support\/scope\.js|"fast-check"/.test(read(path));

/** Whether a test, or a helper of it, uses sockets, files, threads or `node:crypto`, which differ among versions of Node. */
function usesPlatform(path, seen = new Set()) {
  if (seen.has(path)) return false;
  seen.add(path);
  const text = read(path);
  const platform =
    /"node:(fs|net|https?|tls|worker_threads|child_process|crypto)\b|\/(src\/io\/(?!ports)|testing\/network)/;
  const imported = [...text.matchAll(/from "(\.[^"]+)"/g)].map(([, relative]) =>
    join(dirname(path), relative),
  );
  return (
    platform.test(text) ||
    imported.some((helper) => helper.startsWith("dist/test/") && usesPlatform(helper, seen))
  );
}

function describeFile(name) {
  const [line] = read(`test/${name}.test.ts`).split(/\r?\n/, 1);
  const file = { name, ...parseTierLine(name, line) };
  const path = builtPathOf(name);
  return {
    ...file,
    /** Whether CI gains from running a quick file again, with more cases and on another version of Node. */
    get isRepeated() {
      return dependsOnScope(path) || (isUnit(file) && !isPure(file) && usesPlatform(path));
    },
  };
}

/** Lists the test files by their sources: an older build may have left others in dist. Throws if one states no tier. */
export function testFiles() {
  return readdirSync(join(root, "test"), { recursive: true })
    .filter((path) => path.endsWith(".test.ts"))
    .sort()
    .map((path) => describeFile(path.slice(0, -".test.ts".length)));
}
