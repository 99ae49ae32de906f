/**
 * `smalti check`: does what users do, through each public URL, and adds what the hosts report. Start with
 * `check-network.ts`. `survey.ts` and `client-requests.ts` choose what to download, `downloads.ts` does it,
 * `judge-file.ts` and `judge-page.ts` say what is wrong with a response, and `blame.ts` names the cause.
 */

export { checkMirror } from "./check-mirror.ts";
export { checkNetwork, type NetworkReport } from "./check-network.ts";
export type { Coverage, SkipReason } from "./coverage.ts";
export type { MirrorLag } from "./mirror-lag.ts";
