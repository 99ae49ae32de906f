// Measures which parts of the execution code a replay runs.

import type { Profiler } from "node:inspector";
import { Session } from "node:inspector/promises";
import { defined } from "../../../src/core/base/index.ts";
import { bundleEngine, sectionsOf, withBundleFile } from "./bundle.ts";
import type { Engine } from "./engine.ts";

/** The coverage of one source file. Sizes are in characters, without white space. */
export interface FileCoverage {
  /** Below `src/core`, without the extension. */
  readonly file: string;
  readonly size: number;
  readonly executedSize: number;
  /** The named functions that never ran. Anonymous ones only count towards the sizes. */
  readonly neverRun: readonly string[];
}

async function blockCoverage(run: () => Promise<void>): Promise<Profiler.ScriptCoverage[]> {
  const inspector = new Session();
  inspector.connect();
  try {
    await inspector.post("Profiler.enable");
    await inspector.post("Profiler.startPreciseCoverage", { callCount: true, detailed: true });
    await run();
    return (await inspector.post("Profiler.takePreciseCoverage")).result;
  } finally {
    inspector.disconnect();
  }
}

const sizeOf = (code: string): number => code.replace(/\s/g, "").length;

/** Replaces the code that never ran with spaces. */
function executedCode(bundle: string, functions: readonly Profiler.FunctionCoverage[]): string {
  const hasRun = new Uint8Array(bundle.length);
  // V8 lists a range before those that it encloses.
  for (const { startOffset, endOffset, count } of functions.flatMap(({ ranges }) => ranges))
    hasRun.fill(Number(count > 0), startOffset, endOffset);
  return bundle.replace(/\S/g, (character, offset) => (hasRun[offset] ? character : " "));
}

/**
 * Removes the synthetic functions that initialize fields, whose ranges depend on the version of V8. In some, one that
 * never ran hides the methods of its class. So such a class counts as one function that never ran.
 */
function normalized(
  bundle: string,
  reported: readonly Profiler.FunctionCoverage[],
): readonly Profiler.FunctionCoverage[] {
  let functions = reported;
  for (const { 0: code, 1: name = "", index } of bundle.matchAll(/^var (\w+) = class\b.*?^};/gms)) {
    const range = { startOffset: index, endOffset: index + code.length, count: 0 };
    const members = functions.filter(
      ({ ranges: [whole] }) =>
        whole && whole.startOffset >= index && whole.startOffset < range.endOffset,
    );
    if (members.some((member) => isSynthetic(member) && member.ranges[0]?.count === 0))
      functions = [
        ...functions.filter((other) => !members.includes(other)),
        { functionName: name, ranges: [range], isBlockCoverage: false },
      ];
  }
  return functions.filter((candidate) => !isSynthetic(candidate));
}

const isSynthetic = ({ functionName }: Profiler.FunctionCoverage): boolean =>
  functionName.startsWith("<");

function byFile(bundle: string, reported: readonly Profiler.FunctionCoverage[]): FileCoverage[] {
  const functions = normalized(bundle, reported);
  const executed = executedCode(bundle, functions);
  const neverRun = functions.flatMap(({ functionName, ranges: [whole] }) =>
    // The bundler appends a number to a name that several files have.
    functionName !== "" && whole?.count === 0
      ? [{ name: functionName.replace(/(?<=[a-z])\d$/, ""), offset: whole.startOffset }]
      : [],
  );
  return sectionsOf(bundle).map(({ file, start, end }) => {
    const own = neverRun.filter(({ offset }) => offset >= start && offset < end);
    return {
      file,
      size: sizeOf(bundle.slice(start, end)),
      executedSize: sizeOf(executed.slice(start, end)),
      neverRun: [...new Set(own.map(({ name }) => name))],
    };
  });
}

/** Calls `replay` with a copy of the current engine, and returns V8's block coverage of that copy. */
export async function measureCoverage(
  replay: (engine: Engine) => Promise<void>,
): Promise<readonly FileCoverage[]> {
  const bundle = await bundleEngine();
  const scripts = await withBundleFile(bundle, (url) =>
    blockCoverage(async () => replay((await import(url)).currentEngine)),
  );
  const script = scripts.find(({ url }) => url.endsWith("/engine.mjs"));
  return byFile(bundle, defined(script, "the coverage of the bundle").functions);
}
