/**
 * A host's side of embargoed releases. The publisher encrypts the content, and shares the key among the writers by PVSS;
 * the replicated rules are in `core/mirror/embargo`.
 *
 * Start with `ShareKeeper`, which reshares this host's share to each new committee and reveals it when the embargo ends.
 * `EmbargoDecryptor` then decrypts the content. `ShareService` lists the embargoes, and accepts the messages of
 * shareholders that have left the committee.
 */

export { EmbargoDecryptor } from "./embargo-decryptor.ts";
export { ShareKeeper } from "./share-keeper.ts";
export { ShareService, shareRoutes } from "./share-service.ts";
