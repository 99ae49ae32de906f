/**
 * The one loop by which any host gets current: a pure state machine that decides what to request from which source
 * (`docs/spec/catch-up.md`). It serves writers and readers, with every consensus algorithm, across epochs.
 *
 * Read `contract.ts` first, then `sync-loop.ts`. `visit.ts` has the order of the items in a visit, `rotation.ts` the
 * turns of the sources, and `pace.ts` the size of responses. `app/host/sync` performs the requests and verifies the
 * responses.
 */

export type {
  OfferedSnapshot,
  Outcome,
  SnapshotChoice,
  SyncEffect,
  SyncInput,
  SyncItem,
  SyncPosition,
  SyncRequest,
  SyncSources,
  SyncView,
  TransferProgress,
} from "./contract.ts";
export { SyncLoop } from "./sync-loop.ts";
