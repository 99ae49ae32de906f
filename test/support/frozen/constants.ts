// Recordings reach few limits, and stop short of a snapshot's name. So the values that a build has for those are frozen too.

import { join } from "node:path";
import { fileURLToPath, pathToFileURL } from "node:url";
import type * as storedSnapshots from "../../../src/app/host/store/epochs/stored-snapshots.ts";
import { bundleEngine, sectionsOf, withBundleFile } from "./bundle.ts";
import { currentEngine } from "./engine.ts";
import { readRecording } from "./recordings.ts";

/** Name → value. */
export type Constants = Readonly<Record<string, number | string>>;

/** The file that has the constants of a release. Only that of the newest is kept. */
export const constantsFileOf = (release: string): string =>
  fileURLToPath(new URL(`../../../../test/frozen/constants-${release}.json`, import.meta.url));

/** The engine reaches these only because a genesis names an algorithm. Other packages have their own tests. */
const outsideExecution = /^(broadcast|consensus|dag|pbft)\/|\/genesis\/|node_modules\//;

/** Lists a number, or those in a plain object or array, with their paths. */
function numbersIn(value: unknown, path: string): [string, number | string][] {
  if (typeof value === "bigint") return [[path, String(value)]];
  if (typeof value === "number") return [[path, Number.isFinite(value) ? value : String(value)]];
  const isPlain = Array.isArray(value) || value?.constructor === Object;
  const members = isPlain ? Object.entries(value as object) : [];
  return members.flatMap(([key, member]) => numbersIn(member, `${path}.${key}`));
}

/** Returns the numbers that are declared at the top level of the code that execution reaches. */
async function declaredNumbers(sourceDirectory: string): Promise<Constants> {
  const bundle = await bundleEngine(sourceDirectory);
  const own = sectionsOf(bundle).filter(({ file }) => !outsideExecution.test(file));
  const declared = own.flatMap(({ file, start, end }) =>
    [...bundle.slice(start, end).matchAll(/^var (\w+) =/gm)].map(([, name = ""]) => ({
      file,
      name,
    })),
  );
  const exposed = `${bundle}\nexport const values = [${declared.map(({ name }) => name)}];`;
  const { values } = await withBundleFile(exposed, (url) => import(url));
  const numbers = declared.flatMap(({ file, name }, i) =>
    // The bundler appends a number to a name that several files have.
    numbersIn(values[i], `${file} ${name.replace(/(?<=[a-z])\d$/, "")}`),
  );
  const isFrozen = (path: string): boolean => {
    if (path.endsWith(" protocolVersions.newest")) return false;
    // The bundle has all limits, also those that execution does not read.
    const [, limit] = /^base\/limits (limits\.\w+)/.exec(path) ?? [];
    return limit === undefined || new RegExp(`${limit}\\b`).test(bundle);
  };
  return Object.fromEntries(numbers.filter(([path]) => isFrozen(path)));
}

/** Returns the digest for which writers vote, for a state of several pieces in each version. */
async function snapshotNames(sourceDirectory: string, newestProtocol: number): Promise<Constants> {
  const path = join(sourceDirectory, "app/host/store/epochs/stored-snapshots.js");
  const { createSnapshot }: typeof storedSnapshots = await import(pathToFileURL(path).href);
  const { algorithms, encodeState, initialState, networkOf } = currentEngine;
  const network = networkOf(readRecording("1/file-entries").genesis, algorithms);
  if (!network.ok) throw new Error(network.error.detail);
  const stored = Array.from({ length: 9 }, (_, i) => [`u/${i}`, Buffer.alloc(100_000, i)] as const);
  const range = ({ start, end }: { start: string; end: string }) =>
    stored.filter(([key]) => key >= start && key < end);
  const nothing = async (): Promise<void> => undefined;
  const stores = {
    state: { write: nothing, flushed: nothing },
    snapshots: { put: nothing, sync: nothing, removeScratch: nothing },
  } as unknown as storedSnapshots.SnapshotStores;
  const names: Record<string, string> = {};
  for (let protocol = 1; protocol <= newestProtocol; protocol++) {
    const state = encodeState(initialState(network.value));
    const ended = { epoch: 7, protocol, state, entries: { range, close: () => undefined } };
    const name = await createSnapshot(ended, stores, { isStopped: () => false, pause: nothing });
    names[`snapshot of version ${protocol}`] = `${name?.digest} ${name?.bytes}`;
  }
  return names;
}

/** Returns the constants of the build in a checkout, which must be of 0.4.0 or later. */
export async function constantsOf(checkout: string, newestProtocol: number): Promise<Constants> {
  const sourceDirectory = join(checkout, "dist/src");
  return {
    ...(await declaredNumbers(sourceDirectory)),
    ...(await snapshotNames(sourceDirectory, newestProtocol)),
  };
}
