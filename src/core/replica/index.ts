export type { SplitRequest } from "./accountability.ts";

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
export { type HeardMessages, isHeard, Listener, spaceOf } from "./listener.ts";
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
