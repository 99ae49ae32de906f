// A worker thread that replays recordings while one rule gives the opposite answer.

import { register } from "node:module";
import { parentPort } from "node:worker_threads";
import type { RuleContext } from "../../../src/core/base/index.ts";

/** Replay a recording, with `rule` applied or omitted in every protocol version; without `change`, as it is. */
export interface Trial {
  readonly recording: string;
  readonly change?: { readonly rule: string; readonly applies: boolean };
}

export interface TrialResult {
  /** Where the replay first differed; `undefined` if nowhere. */
  readonly difference: string | undefined;
  /** The rules that the replay looked up. */
  readonly consulted: readonly string[];
}

type Lookup = (rule: string, context: RuleContext) => boolean;

/** What `rule-hook.ts` adds to the module of protocol versions. */
interface Hooked {
  replaceLookups(replace: (original: Lookup) => Lookup): void;
}

register("./rule-hook.js", import.meta.url);
// The hook sees only the modules that are loaded after it.
const versions = await import("../../../src/core/base/protocol-version.ts");
const { currentEngine } = await import("./engine.ts");
const { readRecording } = await import("./recordings.ts");
const { firstDifference } = await import("./replay.ts");

let change: Trial["change"];
const consulted = new Set<string>();
(versions as unknown as Hooked).replaceLookups((original) => (rule, context) => {
  consulted.add(rule);
  return rule === change?.rule ? change.applies : original(rule, context);
});

parentPort?.on("message", async (trial: Trial) => {
  change = trial.change;
  consulted.clear();
  const difference = await firstDifference(currentEngine, readRecording(trial.recording));
  parentPort?.postMessage({ difference, consulted: [...consulted] } satisfies TrialResult);
});
