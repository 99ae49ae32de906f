// Finds the test files, and reads what `scripts/test-plan.mjs` needs to know about each.
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { parseTierLine } from "./test-plan.mjs";

const root = fileURLToPath(new URL("..", import.meta.url));
const read = (path) => readFileSync(join(root, path), "utf8");

/** Returns the path of a built test file within the repository. */
export const builtPathOf = (name) => `dist/test/${name}.test.js`;

/** Whether a test file has more tests, or draws more cases, in longer runs. */
const dependsOnScope = (path) => /support\/scope\.js|"fast-check"/.test(read(path));

function describeFile(name) {
  const [line] = read(`test/${name}.test.ts`).split(/\r?\n/, 1);
  const file = { name, ...parseTierLine(name, line) };
  const path = builtPathOf(name);
  return {
    ...file,
    /** Whether CI gains from running a quick file again with more cases. */
    get isRepeated() {
      return dependsOnScope(path);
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
