export { Appender } from "./appender.ts";
export type { LoggedMessage } from "./broadcast-client.ts";
export { appendMessages, tailMessages, tailOfAny } from "./broadcast-client.ts";
export { BroadcastReader, type ReaderOptions, type VerifiedMessage } from "./broadcast-reader.ts";
