/**
 * Which signature files an update needs, and their bytes. Writers sign with it, and publishers predict what they will do.
 * Start with `signed-files.ts`. `signature-formats.ts` lists the formats of apt, pacman, Nix, OpenSSH, minisign, signify
 * and signed notes.
 */

export { ContentHashes } from "./content-hashes.ts";
export { whyUnsignable } from "./dry-run.ts";
export { extendsSignatures, readSignatureFile, signedAtMs } from "./kept-signatures.ts";
export { certificateMessage, fingerprintOf, openpgpKey } from "./openpgp.ts";
export { dearmour, FieldReader, readPackets, readSignaturePacket } from "./openpgp-packets.ts";
export { isValidSignature } from "./release-signatures.ts";
export { isSignedBy, noteLine, publicKeyFormatters } from "./signature-formats.ts";
export { type SignedChanges, signFiles, signingWeight } from "./signed-files.ts";
export { CancelledError, isUnsignable, type NamedKey, type Signing } from "./signing.ts";
export { linksToSignedFile } from "./update-view.ts";
