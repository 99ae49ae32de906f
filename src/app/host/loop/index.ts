export { HostLoop, type LaterEffect, type LoopClock } from "./host-loop.ts";
export type { ReaderRole, Role, WriterRole } from "./role.ts";
