// Builds a Debian package that includes its own Node: npm run deb [-- --arch amd64|arm64] [--out DIRECTORY] [--fast]
// As for Debian's own tools, DEBFULLNAME and DEBEMAIL name the maintainer.
import { execFileSync } from "node:child_process";
import {
  chmodSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { fileURLToPath } from "node:url";
import { parseArgs } from "node:util";
import { gzipSync } from "node:zlib";
import { build } from "esbuild";
import { manPage } from "./man-page.mjs";
import { lmdbComponents, nodeComponent, npmComponent, sbomText } from "./sbom.mjs";

const root = fileURLToPath(new URL("..", import.meta.url));
const machines = {
  amd64: { cpu: "x64", strip: "x86_64-linux-gnu-strip", binutils: "binutils-x86-64-linux-gnu" },
  arm64: { cpu: "arm64", strip: "aarch64-linux-gnu-strip", binutils: "binutils-aarch64-linux-gnu" },
};
/** Worker modules of the bundle. */
const threads = ["hash-file", "state-writer", "worker"].map((name) => `dist/smalti/${name}.js`);
/** Installation directory of smalti in the package. */
const home = "usr/lib/smalti";
const readJson = (path) => JSON.parse(readFileSync(join(root, path), "utf8"));

/** Runs a tool, and returns its output. `debian` is the package that provides it. */
function run(tool, args, { debian = tool, cwd = root } = {}) {
  try {
    const stdio = ["ignore", "pipe", "inherit"];
    return execFileSync(tool, args, { cwd, stdio, encoding: "utf8" }).trim();
  } catch (error) {
    if (error.code !== "ENOENT") throw error;
    throw new Error(`${tool} is missing; on Debian: apt-get install ${debian}`);
  }
}

/** Installs the packages with native code below `work`. npm checks them against the hashes in the lock files. */
function installNatives(work, cpu) {
  const locks = {
    [`node-linux-${cpu}`]: readJson("packaging/node/package-lock.json"),
    [`@lmdb/lmdb-linux-${cpu}`]: readJson("package-lock.json"),
    [`@node-rs/crc32-linux-${cpu}-gnu`]: readJson("package-lock.json"),
  };
  const packages = {};
  const dependencies = {};
  for (const [name, lock] of Object.entries(locks)) {
    // npm would silently skip an optional package with a wrong hash.
    const { optional: _, ...locked } = lock.packages[`node_modules/${name}`];
    packages[`node_modules/${name}`] = locked;
    dependencies[name] = locked.version;
  }
  const lock = { lockfileVersion: 3, packages: { "": { dependencies }, ...packages } };
  writeFileSync(join(work, "package.json"), JSON.stringify({ dependencies }));
  writeFileSync(join(work, "package-lock.json"), JSON.stringify(lock));
  const quiet = ["--ignore-scripts", "--no-audit", "--no-fund", "--loglevel=error"];
  // Packages for another architecture need --force. npm still compares hashes.
  run("npm", ["ci", "--force", ...quiet], { cwd: work });
  return join(work, "node_modules");
}

/** Lists the files that the command line loads: its bundle, and the packages outside it. */
async function filesNeeded() {
  const { metafile } = await build({
    absWorkingDir: root,
    entryPoints: [
      "dist/smalti/main.js",
      ...threads,
      "./node_modules/tinypool/dist/entry/worker.js",
    ],
    outdir: "nowhere",
    write: false,
    bundle: true,
    metafile: true,
    ignoreAnnotations: true,
    platform: "node",
    format: "esm",
    // Without these, esbuild picks files that are meant for bundlers, and that Node does not load.
    conditions: ["node"],
    mainFields: ["main"],
    logLevel: "error",
  });
  return [
    ...Object.keys(metafile.inputs),
    "dist/smalti/lmdb/package.json",
    "dist/smalti/console.html",
    "dist/smalti/download.js",
  ];
}

/** Returns the directories of the packages to which the given files belong. */
function packagesOf(files) {
  const found = files.flatMap((path) => /^.*node_modules\/(?:@[^/]+\/)?[^/]+/.exec(path) ?? []);
  return [...new Set(found)].sort();
}

/** Name, version and licences of a package in `directory`, and of what its native code contains. */
function licenceOf(directory) {
  const about = JSON.parse(readFileSync(join(directory, "package.json"), "utf8"));
  const texts = readdirSync(directory, { recursive: true })
    .filter((path) => /^(?!.*node_modules).*\b(licen[cs]e|copyright)(\.\w+)?$/i.test(path))
    .sort()
    .map((path) => readFileSync(join(directory, path), "utf8").trim());
  return [`${about.name} ${about.version} (${about.license})`, ...texts].join("\n\n");
}

/** The licences of smalti and of all that the package contains. */
function copyright(packages) {
  const all = [
    readFileSync(join(root, "packaging/debian/copyright"), "utf8"),
    readFileSync(join(root, "dist/smalti/LICENSES.txt"), "utf8"),
    ...packages.map(licenceOf),
  ];
  // Debian ships the text of this licence once, and packages refer to it.
  const apache = /Apache License\s+Version 2\.0, January 2004[\s\S]*?END OF TERMS AND CONDITIONS/g;
  const reference = "Apache License, Version 2.0: /usr/share/common-licenses/Apache-2.0";
  return `${all.join(`\n\n${"─".repeat(80)}\n\n`)}\n`.replaceAll(apache, reference);
}

/** The files of the package: their paths, their content, and the mode of the executable ones. */
async function contents({ version, date, maintainer, natives, cpu }) {
  const debian = join(root, "packaging/debian");
  const files = await filesNeeded();
  const packages = packagesOf(files);
  const main = "dist/smalti/main.js";
  const script = (shell) => `${run(process.execPath, [main, "completion", shell])}\n`;
  const gzip = (text) => gzipSync(text, { level: 9 });
  const node = join(natives, `node-linux-${cpu}`);
  const lmdb = join(natives, `@lmdb/lmdb-linux-${cpu}`);
  const crc32 = `@node-rs/crc32-linux-${cpu}-gnu`;
  const doc = "usr/share/doc/smalti";
  const news = `smalti (${version}) unstable; urgency=medium\n\n  * See changelog.gz.\n\n -- ${maintainer}  ${date.toUTCString().replace("GMT", "+0000")}\n`;
  const addons = ["sodium", "locks"].map((name) => `dist/smalti/${name}/linux-${cpu}.node`);
  const needed = [...files, ...addons, ...packages.map((path) => join(path, "package.json"))];
  const unbundled = [...packages.map((path) => join(root, path)), lmdb, join(natives, crc32)];
  const components = [
    ...readJson("dist/smalti/sbom.cdx.json").components,
    ...unbundled.map(npmComponent),
    ...lmdbComponents(),
    nodeComponent(node),
  ];
  const about = { name: "smalti", version: readJson("package.json").version, type: "module" };
  return [
    ...needed.map((path) => [join(home, path), readFileSync(join(root, path))]),
    // Without the shebang line, which needs a Node on the PATH.
    [join(home, main), readFileSync(join(root, main), "utf8").replace(/^#!.*\n/, "")],
    [join(home, "package.json"), `${JSON.stringify(about)}\n`],
    [join(home, "node"), readFileSync(join(node, "bin/node")), 0o755],
    ...["package.json", "index.js", "node.napi.glibc.node"].map((name) => [
      join(home, "node_modules/@lmdb", `lmdb-linux-${cpu}`, name),
      readFileSync(join(lmdb, name)),
    ]),
    ...["package.json", `crc32.linux-${cpu}-gnu.node`].map((name) => [
      join(home, "node_modules", crc32, name),
      readFileSync(join(natives, crc32, name)),
    ]),
    ["usr/bin/smalti", readFileSync(join(debian, "smalti")), 0o755],
    ["usr/lib/systemd/system/smalti@.service", readFileSync(join(debian, "smalti@.service"))],
    ["usr/share/bash-completion/completions/smalti", script("bash")],
    ["usr/share/zsh/vendor-completions/_smalti", script("zsh")],
    ["usr/share/fish/vendor_completions.d/smalti.fish", script("fish")],
    ["usr/share/man/man1/smalti.1.gz", gzip(await manPage({ version: about.version, date }))],
    [join(doc, "copyright"), copyright([...unbundled, node])],
    ["usr/share/smalti/sbom.cdx.json", sbomText(components)],
    [join(doc, "changelog.gz"), gzip(readFileSync(join(root, "CHANGELOG.md")))],
    [join(doc, "changelog.Debian.gz"), gzip(news)],
    ["usr/share/lintian/overrides/smalti", readFileSync(join(debian, "lintian-overrides"))],
  ];
}

/** Writes the fields that apt and dpkg read. */
function control({ version, arch, maintainer, kibibytes }) {
  return `Package: smalti
Version: ${version}
Architecture: ${arch}
Maintainer: ${maintainer}
Installed-Size: ${kibibytes}
Depends: adduser, libatomic1 (>= 4.8), libc6 (>= 2.34), libgcc-s1 (>= 4.3), libstdc++6 (>= 11)
Recommends: bzip2, ca-certificates, git, gpgv, rsync, xz-utils, zstd
Section: net
Priority: optional
Description: mirror network that nobody has to trust
 Publish a directory to any writer, and every honest host serves the same files
 after the same sequence of updates, even while some hosts lie. Clients can
 verify every byte, and plain HTTP tools work unmodified.
 .
 The service smalti@NAME runs the host whose home is /var/lib/smalti/NAME.
`;
}

/** Builds the package, and returns its path. */
async function makeDeb({ arch, out, work, isFast }) {
  const machine = machines[arch];
  if (machine === undefined)
    throw new Error(`no package for ${arch}: choose one of ${Object.keys(machines).join(", ")}`);
  // The same commit gives the same package.
  process.env.SOURCE_DATE_EPOCH ??= run("git", ["log", "-1", "--format=%ct"]);
  const date = new Date(Number(process.env.SOURCE_DATE_EPOCH) * 1000);
  // With the time of the commit, apt recognises a newer build of the same release.
  const built = date.toISOString().replaceAll(/\D/g, "").slice(0, 12);
  const version = `${readJson("package.json").version}-${built}`;
  const { DEBFULLNAME = "smalti", DEBEMAIL = "smalti@example.org" } = process.env;
  const maintainer = `${DEBFULLNAME} <${DEBEMAIL}>`;
  const natives = installNatives(work, machine.cpu);
  const files = await contents({ version, date, maintainer, natives, cpu: machine.cpu });

  const stage = join(work, "stage");
  const put = (path, content, mode = 0o644) => {
    mkdirSync(dirname(join(stage, path)), { recursive: true });
    writeFileSync(join(stage, path), content);
    chmodSync(join(stage, path), mode);
  };
  for (const file of files) put(...file);
  mkdirSync(join(stage, "var/lib/smalti"), { recursive: true });
  const binaries = files.map(([path]) => join(stage, path)).filter((path) => /\bnode$/.test(path));
  run(machine.strip, ["--strip-unneeded", ...binaries], { debian: machine.binutils });
  const [kibibytes] = run("du", ["-sk", "--apparent-size", stage]).split("\t");
  put("DEBIAN/control", control({ version, arch, maintainer, kibibytes }));
  for (const name of ["postinst", "prerm", "postrm"])
    put(join("DEBIAN", name), readFileSync(join(root, "packaging/debian", name)), 0o755);
  mkdirSync(out, { recursive: true });
  const deb = join(out, `smalti_${version}_${arch}.deb`);
  const how = isFast ? ["-Zgzip", "-z1"] : ["-Zxz"];
  run("dpkg-deb", ["--root-owner-group", ...how, "--build", stage, deb], { debian: "dpkg" });
  return deb;
}

const options = {
  arch: { type: "string" },
  out: { type: "string", default: join(root, "dist") },
  /** Makes a larger package in less time. */
  fast: { type: "boolean", default: false },
};
const work = mkdtempSync(join(tmpdir(), "smalti-deb-"));
try {
  const { values } = parseArgs({ options });
  const { arch = run("dpkg", ["--print-architecture"]), out, fast: isFast } = values;
  console.log(await makeDeb({ arch, out, work, isFast }));
} catch (error) {
  console.error(`smalti: ${error.message}`);
  process.exitCode = 1;
} finally {
  rmSync(work, { recursive: true, force: true });
}
