import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { defined } from "../../../src/core/base/index.ts";
import type { cutSnapshot, snapshotRef } from "../../../src/core/mirror/index.ts";
import type { Engine } from "./engine.ts";
import type { NamedHistory } from "./histories.ts";
import { versionOf } from "./recordings.ts";

/** A release that has a protocol version. `dfc8607` has none: no other release shares a network with it. */
export interface ExecutingRelease {
  readonly name: string;
  readonly commit: string;
  /** The newest protocol version that it executes. */
  readonly protocol: number;
  /** The modules of its build, below `dist/src`, that export an {@link Engine}. */
  readonly modules: readonly string[];
  /** Returns the parts of an engine that it exports in another form. */
  readonly adapt?: (exported: Readonly<Record<string, unknown>>) => object;
}

const core = ["committee", "crypto", "mirror", "replica", "split"].map(
  (name) => `core/${name}/index.js`,
);

const before030 = {
  modules: [...core, "app/genesis/algorithms.js", "app/store/fraction-writes.js"],
  adapt: (exported) => ({
    networkAfterSplit: exported["fractionOf"],
    splitWrites: exported["fractionWrites"],
    writePieces: (async ({ entries, state }) => {
      const cut = exported["cutSnapshot"] as typeof cutSnapshot;
      const refOf = exported["snapshotRef"] as typeof snapshotRef;
      return { pieces: [...cut(entries, state)].map(refOf), history: [] };
    }) satisfies Engine["writePieces"],
  }),
} satisfies Partial<ExecutingRelease>;

const storeModules = ["split-writes", "write-pieces"].map(
  (name) => `app/host/store/epochs/${name}.js`,
);
const since030 = { modules: [...core, "app/shared/genesis/index.js", ...storeModules] };

/** Oldest first. */
export const releases: readonly ExecutingRelease[] = [
  { name: "0.1.0", commit: "72dbc73", protocol: 1, ...before030 },
  { name: "0.2.0", commit: "e2358df", protocol: 1, ...before030 },
  { name: "0.3.0", commit: "b51a3d6b", protocol: 4, ...since030 },
  { name: "0.4.0", commit: "c91f04a4", protocol: 5, ...since030 },
];

/** The release that records a history: the first one that can execute it. `undefined` for an unreleased version. */
export function recorderOf({ name, needs020 }: NamedHistory): ExecutingRelease | undefined {
  return releases.slice(needs020 ? 1 : 0).find(({ protocol }) => protocol >= versionOf(name));
}

/** Loads the execution code of a release from the directory of its build. It uses nothing of the working tree. */
export async function loadEngine(release: ExecutingRelease, directory: string): Promise<Engine> {
  const exported: Record<string, unknown> = {};
  for (const path of release.modules)
    Object.assign(exported, await import(pathToFileURL(join(directory, "dist/src", path)).href));
  const Verifier = defined(exported["Ed25519Verifier"], "a verifier") as new () => unknown;
  return { ...exported, verifier: new Verifier(), ...release.adapt?.(exported) } as Engine;
}
