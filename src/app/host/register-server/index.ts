export type { ArrivalProgress } from "./arrival.ts";
export type { RegisterSeat } from "./register-host.ts";
export { RegisterDesk } from "./register-host.ts";
