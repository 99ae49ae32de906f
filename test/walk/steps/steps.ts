import { setTimeout as sleep } from "node:timers/promises";
import { isCalmButForShares } from "../model.ts";
import type { Operation } from "../operation.ts";
import { assertVerdict } from "../settled.ts";
import { accidents, restart } from "./accidents.ts";
import { buckets } from "./buckets.ts";
import { builders } from "./builders.ts";
import { catchingUp } from "./catching-up.ts";
import { cheats } from "./cheats.ts";
import { copies } from "./copies.ts";
import { disks } from "./disks.ts";
import { edits } from "./edits.ts";
import { embargoes } from "./embargoes.ts";
import { everyEntrance } from "./every-entrance.ts";
import { formerWriters } from "./former-writer.ts";
import { grants } from "./grants.ts";
import { handOvers } from "./hand-overs.ts";
import { imports } from "./imports.ts";
import { links } from "./links.ts";
import { logWitnesses } from "./log-witnesses.ts";
import { lyingPublishers } from "./lying-publisher.ts";
import { members } from "./members.ts";
import { messages } from "./messages.ts";
import { packages } from "./packages.ts";
import { plainCopies } from "./plain-copies.ts";
import { proxies } from "./proxies.ts";
import { refoundings } from "./refoundings.ts";
import { registers } from "./registers.ts";
import { retention } from "./retention.ts";
import { sendfile } from "./sendfile.ts";
import { splits } from "./split.ts";
import { interruptedStages, stages } from "./staging.ts";
import { strangers } from "./strangers.ts";
import { takedowns } from "./takedowns.ts";
import { jointKeys } from "./threshold-keys.ts";
import { traffic } from "./traffic.ts";
import { transfers } from "./transfers.ts";
import { updates } from "./updates.ts";
import { waitingPeriod } from "./waiting-period.ts";
import { webRoots } from "./web-roots.ts";

const observations = {
  "check the network": {
    weight: 2,
    isSteady: true,
    when: (model) => isCalmButForShares(model) && model.files.size + model.embargoes.size > 0,
    run: assertVerdict,
  },
  // Writers confirm the state once a minute. Something may happen at any time after that.
  "a quiet while": {
    weight: 3,
    run: ({ quietMs }, random) => {
      const ms = quietMs + random.below(quietMs);
      return sleep(random.below(2) === 0 ? ms : 4 * ms);
    },
  },
} as const satisfies Record<string, Operation>;

/** Steps that every walk may draw. */
export const basics = {
  publish: updates.publish,
  "upgrade the protocol": members["upgrade the protocol"],
  ...restart,
  ...observations,
} as const;

/** The other steps. Those of one family prepare for each other, so a walk enables them together. */
export const families = {
  updates: { ...updates, ...transfers },
  edits: { ...edits, ...packages },
  stages: { ...stages, ...interruptedStages },
  builders: { ...grants, ...builders },
  takedowns,
  retention,
  embargoes,
  signing: { ...jointKeys, ...logWitnesses, ...cheats },
  sources: imports,
  downloads: {
    ...copies,
    ...webRoots,
    ...proxies,
    ...sendfile,
    ...links,
    ...waitingPeriod,
    ...traffic,
  },
  storage: { ...buckets, ...plainCopies },
  applications: { ...messages, ...registers },
  committee: { ...members, ...refoundings, ...handOvers, ...formerWriters, ...splits },
  catchingUp,
  accidents: { ...accidents, ...disks },
  lies: { ...lyingPublishers, ...everyEntrance },
  strangers,
} as const satisfies Record<string, Record<string, Operation>>;

type NamesOf<Steps> = Steps extends unknown ? keyof Steps : never;
export type StepName = NamesOf<typeof basics | (typeof families)[keyof typeof families]>;

const operations: Readonly<Record<StepName, Operation>> = Object.assign(
  { ...basics },
  ...Object.values(families),
);

/** A step of a walk. Its seed decides all that it draws, so leaving out a step changes no other. */
export interface WalkStep {
  readonly name: StepName;
  readonly seed: number;
}

export const operationOf = ({ name }: Pick<WalkStep, "name">): Operation => operations[name];
