/**
 * Threshold signing on a host; the replicated rules are in `core/mirror/threshold`. Start with `threshold-signer.ts`:
 * `ThresholdSigner` submits this writer's messages for distributed key generation (DKG), resharing and signature shares.
 *
 * Three components request signatures from it: `SignedUpdates` signs files before they are published, `Renewals` signs
 * published files, such as `Release` files every day, and `SignedLog` signs checkpoints of the transparency log.
 * The formats are in `app/shared/signatures`.
 * `ThresholdKeyService` lists the keys, and accepts the messages of shareholders that have left the committee.
 */

export { newestSignedCheckpoint } from "./signed-log.ts";
export { signingKeyOf } from "./signing-key.ts";
export { ThresholdKeyService, thresholdKeyRoutes } from "./threshold-key-service.ts";
export { ThresholdSigner } from "./threshold-signer.ts";
