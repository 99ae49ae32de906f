/**
 * Examines the homes on this machine from outside their hosts: settings, keys, the process, and why it ended. Start with
 * `local-hosts.ts`.
 */

export { keyFindings } from "./key-findings.ts";
export { clearLastFailure, importFindings, recordLastFailure } from "./last-failure.ts";
export { recordServe, recordStart } from "./last-watch.ts";
export { findLocalHosts, homeFindings, type InspectedHost, serveFindings } from "./local-hosts.ts";
