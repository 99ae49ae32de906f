/**
 * Fetches an archive and publishes it, and remembers what an interrupted run has changed. Start with `import-run.ts`.
 */

export { fetchAndPublish } from "./import-run.ts";
