/**
 * `smalti fsck`: checks a host's data against its newest certified checkpoint, from the transparency log down to the
 * SHA-256 of every file, and repairs missing or damaged files. Its memory does not depend on the size of the trees.
 *
 * Read `data-check.ts` first. `fsck.ts` runs that check on the data of a stopped host, or requests it from a running
 * host, where `fsck-route.ts` runs it. `walk-difference.ts` finds the files, and `check-files.ts` reads them.
 * `fork-audit.ts` compares the write-ahead logs of several hosts.
 */

export { auditFork } from "./fork-audit.ts";
export { fsck } from "./fsck.ts";
export { fsckRoutes } from "./fsck-route.ts";
