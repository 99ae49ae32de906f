// Prints the tests of a file that the current tier includes, as JSON, and runs none of them.
// list-tests.js FILE
// Each test is a list of titles: those of its suites, and its own.
import { createRequire, syncBuiltinESMExports } from "node:module";
import { pathToFileURL } from "node:url";

const found: (readonly string[])[] = [];
const suites: string[] = [];

const isSkipped = (options: unknown): boolean =>
  typeof options === "object" && options !== null && "skip" in options && Boolean(options.skip);

function test(title: string, options: unknown): void {
  if (!isSkipped(options)) found.push([...suites, title]);
}

function describe(title: string, ...rest: readonly unknown[]): void {
  const body = rest.at(-1);
  if (isSkipped(rest[0]) || typeof body !== "function") return;
  suites.push(title);
  body();
  suites.pop();
}

const hook = (): void => undefined;
const hooks = { before: hook, after: hook, beforeEach: hook, afterEach: hook };
Object.assign(createRequire(import.meta.url)("node:test"), { test, it: test, describe }, hooks);
syncBuiltinESMExports();

await import(pathToFileURL(process.argv[2] ?? "").href);
process.stdout.write(JSON.stringify(found), () => process.exit(0));
