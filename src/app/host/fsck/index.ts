/**
 * `smalti fsck`: checks the data of a stopped host against its newest certified checkpoint, from the
 * transparency log down to the SHA-256 of every file, and repairs missing or damaged files from other
 * servers. The result is an `FsckReport`. Everything is in `fsck.ts`.
 */

export { type FsckReport, fsck } from "./fsck.ts";
