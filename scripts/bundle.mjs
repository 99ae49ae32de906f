// Bundles what users install (dist/smalti): the command line, the library and their worker modules, with all packages
// except those that `external` lists. An installation is then small and has the versions that were tested, and a
// process reads a dozen files at startup instead of a thousand.
import { copyFileSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { build as esbuild } from "esbuild";
import { buildConsole } from "./console.mjs";
import { buildDownloadScript } from "./download-script.mjs";
import { npmComponent, sbomText, sodiumComponent } from "./sbom.mjs";

const root = fileURLToPath(new URL("..", import.meta.url));
const out = join(root, "dist", "smalti");
const read = (...path) => JSON.parse(readFileSync(join(root, ...path), "utf8"));

/**
 * LMDB resolves its native module from the directory of its package. Bundled, it has none: an empty directory with its
 * name stands in, from which Node finds the package with the binary. It is bundled as CommonJS, since it evaluates code
 * that refers to its own variables, and the bundler renames those of an ES module.
 */
const native = {
  name: "native",
  setup({ onLoad }) {
    onLoad({ filter: /[\\/]lmdb[\\/]dist[\\/]index\.cjs$/ }, ({ path }) => {
      const code = readFileSync(path, "utf8");
      const own = /let dirName = .*;/;
      if (!own.test(code))
        throw new Error(
          `${path} has changed how it finds its native module; update scripts/bundle.mjs`,
        );
      const contents = code.replace(own, 'let dirName = pathModule.join(__filename, "../lmdb");');
      return { contents, loader: "js" };
    });
  },
};

/** Platforms for which the bundle has libsodium. On others, hosts use OpenSSL. */
const sodiumPlatforms = ["linux-x64", "linux-arm64"];

/**
 * Loads libsodium from the directory of the bundle. A binary that is missing or does not load leaves the binding empty.
 */
const sodium = {
  name: "sodium",
  setup({ onLoad }) {
    onLoad({ filter: /[\\/]sodium-native[\\/]binding\.js$/ }, () => ({
      contents: `const file = ["../sodium/", process.platform, "-", process.arch, ".node"].join("");
try {
  process.dlopen(module, require("node:path").join(__filename, file));
} catch {
  // The host uses OpenSSL, and logs that when it starts.
}`,
    }));
  },
};

/** Platforms for which the bundle has file locks. On others, a host logs that its directory is not locked. */
const lockPlatforms = ["linux-x64", "linux-arm64", "darwin-x64", "darwin-arm64"];

/** Loads the addon for file locks from the directory of the bundle, when the first lock is taken. */
const locks = {
  name: "locks",
  setup({ onLoad }) {
    onLoad({ filter: /[\\/]fs-native-extensions[\\/]binding\.js$/ }, () => ({
      contents: `const file = ["../locks/", process.platform, "-", process.arch, ".node"].join("");
let addon;
exports.tryLock = (...args) => {
  if (addon === undefined) {
    const loaded = { exports: {} };
    try {
      process.dlopen(loaded, require("node:path").join(__filename, file));
    } catch (error) {
      throw Object.assign(error, { code: "ENOSYS" });
    }
    addon = loaded.exports;
  }
  return addon.tryLock(...args);
};`,
    }));
  },
};

/**
 * Parts of packages that hosts never run: the schema compilers and the test client of the HTTP server, and the tracing
 * of the metrics library. They would be a sixth of what each host reads at startup.
 */
const unused = {
  name: "unused",
  setup({ onResolve, onLoad }) {
    const filter =
      /^(@fastify\/(ajv|fast-json-stringify)-compiler|light-my-request|@opentelemetry\/api)$/;
    onResolve({ filter }, ({ path }) => ({ path, namespace: "unused" }));
    onLoad({ filter: /.*/, namespace: "unused" }, () => ({ contents: "module.exports = {};" }));
  },
};

/**
 * Node evaluates all exports of a built-in module that is imported, but only the used ones if it is required. For these
 * two, that is a second HTTP client and all root certificates: a tenth of the startup time.
 */
const required = {
  name: "required",
  setup({ onResolve, onLoad }) {
    onResolve({ filter: /^node:(http|tls)$/ }, ({ path, kind }) =>
      kind === "import-statement" ? { path, namespace: "required" } : undefined,
    );
    onLoad({ filter: /.*/, namespace: "required" }, ({ path }) => ({
      contents: `module.exports = require(${JSON.stringify(path)});`,
    }));
  },
};

/** Removes the loaders from the command table. `main.js` needs only its help texts, and must bundle no command. */
const withoutLoaders = {
  name: "without-loaders",
  setup({ onLoad }) {
    onLoad({ filter: /[\\/]cli[\\/]command-table\.js$/ }, ({ path }) => {
      const loader = /load: async \(\) =>\s*\(await import\("[^"]+"\)\)\.[\w()]+,/g;
      const contents = readFileSync(path, "utf8").replace(loader, "");
      if (contents.includes("import(")) throw new Error(`${path} has a loader of an unknown form`);
      return { contents, loader: "js" };
    });
  },
};

/** Leaves out the code with which writers take part in consensus. */
const judges = {
  name: "judges",
  setup({ onResolve }) {
    onResolve({ filter: /\/algorithm-list\.js$/ }, ({ resolveDir }) => ({
      path: join(resolveDir, "judge-list.js"),
    }));
  },
};

const shared = {
  absWorkingDir: root,
  bundle: true,
  format: "esm",
  legalComments: "none",
  minifyWhitespace: true,
  lineLimit: 160,
  metafile: true,
  logLevel: "warning",
};

/** The directories of the packages that are in any bundle. */
const packages = new Set();

async function build(options) {
  const { metafile } = await esbuild(options);
  for (const path of Object.keys(metafile.inputs)) {
    const found = /^.*node_modules\/((@[^/]+\/)?[^/]+)/.exec(path)?.[0];
    if (found !== undefined) packages.add(found);
  }
  return metafile;
}

/** Lists the source files and the packages of which a bundle has any code, for its auditors. */
function sourcesOf({ outputs }) {
  const names = Object.values(outputs)
    .flatMap(({ inputs }) => Object.entries(inputs))
    .filter(([path, { bytesInOutput }]) => bytesInOutput > 0 && !path.includes(":"))
    .map(
      ([path]) =>
        /^.*(node_modules\/(@[^/]+\/)?[^/]+)/.exec(path)?.[1] ??
        path.replace(/^dist\/(.*)\.js$/, "$1.ts"),
    );
  return `${[...new Set(names)].sort().join("\n")}\n`;
}

/** Lists the bundled packages with their licences, as the licences require. */
function licences() {
  return [...packages].sort().map((path) => {
    const { name, version, license, author = name } = read(path, "package.json");
    const file = readdirSync(join(root, path)).find((entry) => /^licen[cs]e/i.test(entry));
    const text =
      file === undefined
        ? `By ${author.name ?? author}. The package has no licence file.`
        : readFileSync(join(root, path, file), "utf8").trim();
    return `${name} ${version} (${license})\n\n${text}\n`;
  });
}

rmSync(out, { recursive: true, force: true });
const forNode = {
  ...shared,
  outdir: out,
  platform: "node",
  target: "node26",
  external: Object.keys(read("package.json").dependencies),
  // Globals that CommonJS packages expect.
  banner: {
    js: `import { createRequire as requireFrom } from "node:module";
import { fileURLToPath as pathOfBundle } from "node:url";
const require = requireFrom(import.meta.url);
const __filename = pathOfBundle(import.meta.url);`,
  },
  alias: { lmdb: "./node_modules/lmdb/dist/index.cjs" },
  plugins: [native, sodium, locks, unused, required],
};
// Each of these is a single file, without code that only other entry points need.
await build({
  ...forNode,
  entryPoints: ["dist/src/cli/main.js"],
  external: ["./run*"],
  plugins: [withoutLoaders],
  banner: {},
});
await build({
  ...forNode,
  entryPoints: ["dist/src/cli/run-publish.js"],
});
for (const name of ["add", "repo"])
  await build({ ...forNode, entryPoints: [`dist/src/cli/run-${name}.js`] });
const reading = await build({
  ...forNode,
  entryPoints: ["dist/src/cli/run-reading.js"],
  plugins: [...forNode.plugins, judges],
});
writeFileSync(join(out, "run-reading.sources.txt"), sourcesOf(reading));
await build({
  ...forNode,
  entryPoints: {
    run: "dist/src/cli/run.js",
    index: "dist/src/index.js",
    conformance: "dist/testing/conformance/index.js",
    testing: "dist/testing/network/index.js",
    // Worker modules. The code that starts them looks for them in its own directory.
    "state-writer": "dist/src/io/storage/state-writer.js",
    "check-process": "dist/src/app/host/publishing/check-process.js",
    "hash-file": "dist/src/app/client/local/hash-file.js",
    "catalog-process": "dist/src/app/shared/packages/catalog-process.js",
    "inspect-thread": "dist/src/app/shared/packages/inspect-thread.js",
    "check-ledger": "dist/src/app/client/web-root/check-ledger.js",
    worker: "dist/sim/worker.js",
  },
  splitting: true,
});
mkdirSync(join(out, "lmdb"));
writeFileSync(join(out, "lmdb", "package.json"), '{ "name": "lmdb" }\n');
for (const [directory, name, platforms] of [
  ["sodium", "sodium-native", sodiumPlatforms],
  ["locks", "fs-native-extensions", lockPlatforms],
]) {
  mkdirSync(join(out, directory));
  for (const platform of platforms)
    copyFileSync(
      join(root, "node_modules", name, "prebuilds", platform, `${name}.node`),
      join(out, directory, `${platform}.node`),
    );
}
// `smalti/client`, for Node and for browsers. An application's bundler drops the parts that it does not use.
for (const platform of ["node", "browser"])
  await build({
    ...shared,
    entryPoints: ["dist/src/app/client/browser/index.js"],
    outfile: join(out, "client", `${platform}.js`),
    platform,
    ...(platform === "browser"
      ? { alias: { "node:crypto": "./dist/src/app/client/browser/crypto.js" } }
      : {}),
  });
await buildConsole(shared);
await buildDownloadScript(build, shared);
const rule = `\n${"─".repeat(80)}\n\n`;
const libsodium = readFileSync(join(root, "packaging/libsodium.txt"), "utf8");
writeFileSync(join(out, "LICENSES.txt"), [...licences(), libsodium].join(rule));
writeFileSync(
  join(out, "sbom.cdx.json"),
  sbomText([
    ...[...packages].map((path) => npmComponent(join(root, path))),
    sodiumComponent(join(out, "sodium", `${sodiumPlatforms[0]}.node`)),
  ]),
);
