/**
 * Runs a publisher's own tool, such as `npm publish` or twine, against a temporary registry on loopback, and returns what
 * it has uploaded. Start with `collect-uploads.ts`.
 */

export { collectUploads } from "./collect-uploads.ts";
