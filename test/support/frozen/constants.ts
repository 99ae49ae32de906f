// Recordings reach few limits, and stop short of a snapshot's name. So the values that a build has for those are frozen too.

import { createHash } from "node:crypto";
import { join } from "node:path";
import { fileURLToPath, pathToFileURL } from "node:url";
import type * as storedSnapshots from "../../../src/app/host/store/epochs/stored-snapshots.ts";
import type * as committee from "../../../src/core/committee/index.ts";
import { bundleEngine, sectionsOf, withBundleFile } from "./bundle.ts";
import { currentEngine } from "./engine.ts";
import { readRecording } from "./recordings.ts";

/** Name → value. */
export type Constants = Readonly<Record<string, number | string>>;

/** The file that has the constants of a release. Only that of the newest is kept. */
export const constantsFileOf = (release: string): string =>
  fileURLToPath(new URL(`../../../../test/frozen/constants-${release}.json`, import.meta.url));

/** Of the algorithms, execution calls only what {@link resizedCommittees} covers. Other packages have their own tests. */
const outsideExecution =
  /^(broadcast|consensus|dag|pbft|pipelined-pbft)\/|\/genesis\/|node_modules\//;

/** Lists the data in a value, with their paths. Functions and instances of other classes have none. */
function dataIn(value: unknown, path: string): [string, number | string][] {
  if (typeof value === "number" && Number.isFinite(value)) return [[path, value]];
  if (/^(number|bigint|string|boolean)$/.test(typeof value) || value instanceof RegExp)
    return [[path, String(value)]];
  if (value instanceof Uint8Array) return [[path, Buffer.from(value).toString("hex")]];
  if (value instanceof Set || value instanceof Map) return dataIn([...value], path);
  const isPlain = Array.isArray(value) || value?.constructor === Object;
  const members = isPlain ? Object.entries(value as object) : [];
  return members.flatMap(([key, member]) => dataIn(member, `${path}.${key}`));
}

/** Returns the data that are declared at the top level of the code that execution reaches. */
async function declaredData(sourceDirectory: string): Promise<Constants> {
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
  const data = declared.flatMap(({ file, name }, i) =>
    // The bundler appends a number to a name that several files have.
    dataIn(values[i], `${file} ${name.replace(/(?<=[a-z])\d$/, "")}`),
  );
  const isFrozen = (path: string): boolean => {
    if (/ (protocolVersions\.newest(Since)?|newestRules\.protocol)$/.test(path)) return false;
    // The bundle has all limits, also those that execution does not read.
    const [, limit] = /^base\/limits (limits\.\w+)/.exec(path) ?? [];
    return limit === undefined || new RegExp(`${limit}\\b`).test(bundle);
  };
  return Object.fromEntries(data.filter(([path]) => isFrozen(path)));
}

/** Returns the digest for which writers vote, for a state of several pieces in each version. */
async function snapshotNames(sourceDirectory: string, newestProtocol: number): Promise<Constants> {
  const path = join(sourceDirectory, "app/host/store/epochs/stored-snapshots.js");
  const { createSnapshot }: typeof storedSnapshots = await import(pathToFileURL(path).href);
  const { algorithms, encodeState, initialState, networkOf } = currentEngine;
  const network = networkOf(readRecording("1/file-entries").genesis, algorithms);
  if (!network.ok) throw new Error(network.error.detail);
  const stored = Array.from(
    { length: 30_000 },
    (_, i) => [`u/${String(i).padStart(5, "0")}`, Buffer.alloc(1 + (i % 61), i)] as const,
  );
  const range = ({ start, end }: { start: string; end: string }) =>
    stored.filter(([key]) => key >= start && key < end);
  const nothing = async (): Promise<void> => undefined;
  const whileCreating = <T>(create: () => Promise<T>): Promise<T> => create();
  const stores = {
    state: { write: nothing, flushed: nothing },
    snapshots: { put: nothing, sync: nothing, removeScratch: nothing, whileCreating },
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

const algorithmChoices = [
  ...["three", "two", "dual"].map((rule) => ({
    algorithm: "dag",
    parameters: { rule, leadersPerRound: 1 },
  })),
  ...["pbft", "collector"].map((algorithm) => ({ algorithm, parameters: {} })),
];

/** Small and large committees, with every f that they tolerate, and with and without other faults. */
const budgets = [1, 2, 3, 4, 5, 6, 7, 8, 11, 12, 16].flatMap((n) =>
  Array.from({ length: Math.ceil(n / 3) }, (_, f) =>
    [0, 1, 2, 3].map((bits) => ({ n, f, c: bits & 1, k: bits >> 1 })),
  ).flat(),
);

/** Returns digests of the configurations that execution stores when a committee gets any other size. */
async function resizedCommittees(sourceDirectory: string, protocol: number): Promise<Constants> {
  const load = (path: string) => import(pathToFileURL(join(sourceDirectory, path)).href);
  const { resizeCommittee }: typeof committee = await load("core/committee/index.js");
  const { algorithms } = await load("app/shared/genesis/index.js");
  const digestOf = (consensus: (typeof algorithmChoices)[number]): string => {
    const hash = createHash("sha256");
    for (const faults of budgets)
      for (let n = 1; n <= 64; n++) {
        const result = resizeCommittee({ consensus, faults }, n, { algorithms, protocol });
        hash.update(JSON.stringify(result.ok ? result.value : result.error.code));
      }
    return hash.digest("hex");
  };
  return Object.fromEntries(
    algorithmChoices.map((choice) => [
      `resized committees of version ${protocol}: ${[choice.algorithm, ...Object.values(choice.parameters)]}`,
      digestOf(choice),
    ]),
  );
}

/** Returns the constants of the build in a checkout, which must be of 0.4.0 or later. */
export async function constantsOf(checkout: string, newestProtocol: number): Promise<Constants> {
  const sourceDirectory = join(checkout, "dist/src");
  const parts = [
    await declaredData(sourceDirectory),
    await snapshotNames(sourceDirectory, newestProtocol),
  ];
  for (let protocol = 1; protocol <= newestProtocol; protocol++)
    parts.push(await resizedCommittees(sourceDirectory, protocol));
  return Object.assign({}, ...parts);
}
