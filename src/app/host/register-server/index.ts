/**
 * The server side of registers across epochs, without HTTP or files, so that the simulation can run it.
 *
 * Start with `RegisterReplica` in `register-replica.ts`. It wraps the `RegisterServer` of the current epoch, and makes writes
 * durable before it signs (`group-commit.ts`). `periods.ts` records when the host was a writer. `missing-registers.ts`
 * fetches what it lacks from earlier committees by state transfer: `register-transfer.ts` runs an `InventoryScan` of
 * each member, and `offers.ts` tracks which members offer which value.
 */

export type { RegisterWriterIdentity } from "./register-replica.ts";
export { RegisterReplica } from "./register-replica.ts";
export type { RegisterTransferProgress } from "./register-transfer.ts";
