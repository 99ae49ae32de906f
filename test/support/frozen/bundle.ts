// The source files of execution also have code for clients and writers. A bundle of the engine has only what it can reach.

import { mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath, pathToFileURL } from "node:url";
import { build, type Plugin } from "esbuild";

/** The place of a source file's code in a bundle. */
interface Section {
  /** Below `src/core`, without the extension. */
  readonly file: string;
  readonly start: number;
  readonly end: number;
}

const ownSourceDirectory = fileURLToPath(new URL("../../../src", import.meta.url));

/** Adapters load native code, which cannot be bundled. */
const externalAdapters: Plugin = {
  name: "external-adapters",
  setup: ({ onResolve }) =>
    onResolve({ filter: /\/io\// }, ({ path, resolveDir }) => ({
      path: pathToFileURL(join(resolveDir, path)).href,
      external: true,
    })),
};

/** Returns the code of `engine.ts` and of all that it reaches in the `dist/src` of a build. */
export async function bundleEngine(sourceDirectory: string = ownSourceDirectory): Promise<string> {
  const engine = await readFile(new URL("./engine.js", import.meta.url), "utf8");
  const { outputFiles } = await build({
    stdin: { contents: engine.replaceAll("../../../src/", "./"), resolveDir: sourceDirectory },
    absWorkingDir: join(sourceDirectory, "core"),
    write: false,
    bundle: true,
    format: "esm",
    platform: "node",
    plugins: [externalAdapters],
  });
  return outputFiles.map(({ text }) => text).join("");
}

/** The bundler names each file in a comment. Only the last such comment precedes its code, and others its imports. */
export function sectionsOf(bundle: string): readonly Section[] {
  const headings = [...bundle.matchAll(/^\/\/ (\S+)\.js$/gm)];
  const sections = headings.map(({ 0: heading, 1: file = "", index }, i) => ({
    file,
    start: index + heading.length,
    end: headings[i + 1]?.index ?? bundle.length,
  }));
  return [...new Map(sections.map((section) => [section.file, section])).values()];
}

/** Calls `use` with the URL of a temporary file that has a bundle. */
export async function withBundleFile<T>(
  bundle: string,
  use: (url: string) => Promise<T>,
): Promise<T> {
  const directory = await mkdtemp(join(tmpdir(), "smalti-engine-"));
  try {
    const file = join(directory, "engine.mjs");
    await writeFile(file, bundle);
    return await use(pathToFileURL(file).href);
  } finally {
    await rm(directory, { recursive: true });
  }
}
