/**
 * Fetches an archive and publishes it, and remembers what an interrupted run has changed. Start with `import-once.ts`.
 */

export {
  type ImportOptions,
  type ImportSession,
  type ImportTerms,
  importOnce,
} from "./import-once.ts";
export { repeatImport } from "./repeat.ts";
