/**
 * Deterministic simulation (`smalti simulate`): unmodified hosts run in virtual time, and a seed decides every fault.
 * `planOf` draws a `Plan` from a seed, `runPlan` runs it in a `World`, `campaign` runs many seeds in threads, and
 * `shrink` simplifies a failing one. Read `consensus/run.ts` first.
 *
 * `kernel` has the scheduler, network, disk, stores and linearizability checker; `consensus` the world of one
 * committee, with its fault injectors, clients and invariant checks; `adversaries` the Byzantine writers, readers and
 * publisher, and the Twins schedules. `epochs`, `registers` and `swarm` simulate reconfiguration, atomic registers and
 * the broadcast to readers. `sync` connects simulated hosts to the shipped code for catching up.
 * `pictures` draws timelines and the figures of the manual. `mutants` lists the bugs that
 * mutation testing plants, and `corpus.json` the seeds that once failed.
 */

export { adversaries } from "./adversaries/adversaries.ts";
export { publisherAttacks } from "./adversaries/malicious-publisher.ts";
export { allSchedules } from "./adversaries/schedules.ts";
export {
  type CampaignResult,
  campaign,
  defaultSeedsFrom,
  type Job,
  runsTwice,
  type SeedResult,
  seedsFrom,
} from "./campaign.ts";
export { Clients } from "./consensus/clients.ts";
export { Liveness } from "./consensus/liveness.ts";
export { decodeMessage, encodeMessage, type PeerMessage } from "./consensus/messages.ts";
export {
  type AdversaryName,
  adversariesAgainst,
  adversaryNames,
  type ConsensusName,
  committeeSizes,
  consensusNames,
  describePlan,
  type FaultKind,
  faultKinds,
  type HostDiskFault,
  type Plan,
  type PlanOptions,
  planOf,
} from "./consensus/plan.ts";
export { type Outcome, runPlan } from "./consensus/run.ts";
export { commandOf, shrink } from "./consensus/shrink.ts";
export { World } from "./consensus/world.ts";
export type { SimEvent } from "./consensus/world-context.ts";
export { EpochHost } from "./epochs/epoch-host.ts";
export { refound } from "./epochs/epoch-refound.ts";
export { type EpochOutcome, runEpochs } from "./epochs/epoch-run.ts";
export { EpochWorld } from "./epochs/epoch-world.ts";
export { exploreAgreement } from "./explorer/explore-agreement.ts";
export { exploreLatency, exploreOutage } from "./explorer/explore-latency.ts";
export { exploreRandomly } from "./explorer/explore-randomly.ts";
export { SimBlobStore } from "./kernel/blob-store.ts";
export { committeeChecks, epochChecks, registerChecks } from "./kernel/checks.ts";
export { createSignatures, nonceOf } from "./kernel/crypto.ts";
export { diskFaults, SimDisk } from "./kernel/disk.ts";
export { SimHttp } from "./kernel/http.ts";
export { isLinearizable, type Operation } from "./kernel/linearizable.ts";
export { Lines } from "./kernel/lines.ts";
export { SimNetwork } from "./kernel/network.ts";
export { Scheduler } from "./kernel/scheduler.ts";
export { neverReached } from "./kernel/sometimes.ts";
export { SimStateStore } from "./kernel/stores.ts";
export { attempts, drawAttempt, Servers } from "./pictures/attempts.ts";
export { drawEpoch } from "./pictures/epoch-picture.ts";
export { type FlpResult, runFlp } from "./pictures/flp.ts";
export { runSituation, type SituationResult, situationDetector } from "./pictures/run-situation.ts";
export {
  type Letter,
  letters,
  type Situation,
  type SituationDriver,
  situations,
} from "./pictures/situations.ts";
export { drawSpread } from "./pictures/swarm-picture.ts";
export { Timeline } from "./pictures/timeline.ts";
export { ByzantineRegisterClient, registerAttacks } from "./registers/byzantine-register-client.ts";
export { type RegisterOutcome, runRegisters } from "./registers/register-run.ts";
export { RegisterWorld } from "./registers/register-world.ts";
export { Swarm, type SwarmOptions } from "./swarm/swarm.ts";
export { drawSwarm, measureSwarm } from "./swarm/swarm-measure.ts";
export { SimSync } from "./sync/sim-sync.ts";
