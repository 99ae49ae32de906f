/**
 * Content in plain files outside the network: seeds from a local directory, and static mirrors.
 *
 * Read `plain-copies.ts` first: it supplies the content fetcher from both. `seed-directory.ts` creates seeds, and
 * `CopyKeeper` removes the unused ones. `StaticMirrors` knows which mirror has which file, `static-audit.ts` checks
 * that, and `StaticDownloader` downloads.
 */

export { CopyKeeper } from "./copy-keeper.ts";
export { PlainCopies } from "./plain-copies.ts";
export { seedDirectory } from "./seed-directory.ts";
export { StaticAuditor } from "./static-audit.ts";
export { StaticDownloader } from "./static-downloader.ts";
export { StaticMirrors } from "./static-mirrors.ts";
