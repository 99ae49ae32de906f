// Makes a fresh clone runnable: installs the locked dependencies when they changed, then builds. `package` also builds
// what only an installed package needs. npm runs that before it packs, and after it installed the dependencies of a
// clone (as `preprepare`: for `prepare`, it would warn every user who installs the package).
// `unchecked` omits the type check, which is half of the build.
import { execFileSync, spawnSync } from "node:child_process";
import { createHash } from "node:crypto";
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { fileURLToPath } from "node:url";

const root = fileURLToPath(new URL("..", import.meta.url));
const stamp = `${root}node_modules/.smalti-lock`;
const lock = createHash("sha256")
  .update(readFileSync(`${root}package-lock.json`))
  .digest("hex");
const isForPackage = process.argv[2] === "package";
const isInstalled =
  process.env["npm_lifecycle_event"] === "preprepare" ||
  (existsSync(stamp) && readFileSync(stamp, "utf8") === lock);

if (!isInstalled) {
  console.error("smalti: installing the locked dependencies…");
  const quiet = ["--ignore-scripts", "--no-audit", "--no-fund", "--loglevel=error"];
  execFileSync("npm", ["ci", ...quiet], { cwd: root, stdio: ["ignore", "ignore", "inherit"] });
}
writeFileSync(stamp, lock);
if (!existsSync(`${root}dist/smalti/main.js`)) console.error("smalti: building…");
// TypeScript 7 compiles in a fifth of the time. Version 6 is there for tools that use it as a library.
const checks = process.argv[2] === "unchecked" ? ["--noCheck"] : [];
const steps = [
  [`${root}node_modules/typescript-7/bin/tsc`, "-b", ...checks],
  [`${root}scripts/bundle.mjs`],
];
if (isForPackage) steps.push([`${root}scripts/types.mjs`]);
// Standard output is reserved for the command that runs after this script.
const stdio = ["ignore", process.stderr, "inherit"];
for (const step of steps) {
  const { status } = spawnSync(process.execPath, step, { cwd: root, stdio });
  if (status !== 0) process.exit(status ?? 1);
}
