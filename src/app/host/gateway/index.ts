/**
 * The public HTTP service of a host. Read `server.ts` first, then `files/tree-routes.ts`. Routes see the host as a
 * `GatewayHost`, or as a `TreeHost` if they only serve files. Other services define their routes in their own modules.
 *
 * - `api/`: the routes below `/.smalti/`. `app/shared/api` declares them, and the types of their replies.
 * - `files/`: trees as static files; `hot-files.ts` and `bare-requests.ts` are the fast path for frequent requests.
 * - `pages/`: directory listings, the status page and the console.
 * - `traffic/`: reports every response to the metrics and the access log.
 * - `limits/`: bounds on the time, memory and long polls that clients can use (`docs/internals/resource-limits.md`).
 */

export { blobRoutes } from "./api/blob-routes.ts";
export { eventRoutes } from "./api/events-route.ts";
export { fileLocationsRoute } from "./api/file-locations-route.ts";
export type { GatewayHost, HealthSource } from "./api/host-api.ts";
export { hostRoutes } from "./api/host-routes.ts";
export { logRoutes } from "./api/log-routes.ts";
export { messageRoutes } from "./api/message-routes.ts";
export { type NeighbourHost, neighbourRoutes } from "./api/neighbour-routes.ts";
export { skipRoute } from "./api/skip-route.ts";
export { signResponse } from "./files/sign-response.ts";
export type { ServedTakedowns, SigningKey, TreeHost } from "./files/tree-host.ts";
export { treeRoutes } from "./files/tree-routes.ts";
export { withholdBlobs } from "./files/withheld.ts";
export { writerOrigins } from "./limits/connections.ts";
export { limitContentRate } from "./limits/content-rate.ts";
export { clientOf, runFairly } from "./limits/fair-share.ts";
export { outflow } from "./limits/outflow.ts";
export { Waiters } from "./limits/waiters.ts";
export { listenOn } from "./listen.ts";
export { consolePage } from "./pages/console-page.ts";
export { mirrorPages } from "./pages/mirror-pages.ts";
export { bodyOf, parseNatural, refuseCode, sendResult } from "./responses.ts";
export { configureServer, withoutSchemas } from "./server.ts";
export { AccessLog } from "./traffic/access-log.ts";
export type { TrafficObserver } from "./traffic/observer.ts";
export { requestedTree } from "./traffic/requested-tree.ts";
