/**
 * The client for the totally ordered broadcast. `Appender` appends messages exactly once, and `BroadcastReader` reads
 * them from untrusted servers; start with `broadcast-reader.ts`. The reader gets certified batches from
 * `batch-source.ts`, and starts from a snapshot (`snapshot-start.ts`) if the servers have dropped older history.
 * `broadcast-client.ts` has the simpler calls that trust one host: `appendMessages`, `tailMessages` and `tailOfAny`.
 */

export { Appender } from "./appender.ts";
export type { LoggedMessage } from "./broadcast-client.ts";
export { appendMessages, tailMessages, tailOfAny } from "./broadcast-client.ts";
export { BroadcastReader, type ReaderOptions, type VerifiedMessage } from "./broadcast-reader.ts";
