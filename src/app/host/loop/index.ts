/**
 * The main loop of every host. `HostLoop` (`host-loop.ts`; read it first) steps the state machine,
 * syncs the write-ahead log, and only then performs the effects. `inbox.ts` queues its inputs, with
 * one queue for each peer. `role.ts` has the interfaces through which a host's services use its role:
 * `Role`, `WriterRole` and `ReaderRole`.
 */

export { type DelegatedEffect, HostLoop, type LoopClock } from "./host-loop.ts";
export type { Role, WriterRole } from "./role.ts";
