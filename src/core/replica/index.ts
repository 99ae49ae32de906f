/**
 * The synchronous state machines of a host. Each step takes an input and returns records and effects (`effects.ts`).
 *
 * Start with `WriterHost` in `writer.ts`. It composes consensus, a `Replica` (the `Executor` and `Cosigning`), and
 * `Accountability` (opinions, evidence and splits). `FollowerHost` is the reader's counterpart: it verifies certified
 * batches and executes them. `BroadcastSubscriber` executes just enough for a client of the broadcast to number
 * messages. `succession.ts` carries the replicated state into the next epoch.
 */

export type { SplitRequest } from "./accountability.ts";
export {
  BroadcastSubscriber,
  type DeliveredMessages,
  isSubscriberEntry,
  keySpaceInfo,
} from "./broadcast-subscriber.ts";
export {
  canWait,
  type FollowerEffect,
  type FollowerInput,
  type HostEffect,
  type HostInput,
  type HostRecord,
  type HostStep,
  type SharedEffect,
  type WriterEffect,
  type WriterVitals,
} from "./effects.ts";
export { Executor, type ExecutorEffect } from "./executor.ts";
export { FollowerHost } from "./follower.ts";
export { decodeHostMessage, encodeHostMessage, type HostMessage } from "./messages.ts";
export { initialState, mirrorConfigOf } from "./network-config.ts";
export type { OpinionView } from "./opinions.ts";
export type { Guard, HostRecovery } from "./recovery.ts";
export {
  type CertifiedPoint,
  certifiedPointOf,
  type JoinRecord,
  type PlanView,
} from "./splitting.ts";
export { refoundedState, successorState } from "./succession.ts";
export { WriterHost } from "./writer.ts";
