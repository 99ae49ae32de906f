/**
 * Connects registers to a running host: its store on disk, its keys, the policy and HTTP.
 *
 * Start with `RegisterService` in `register-service.ts`. It owns the host's `RegisterReplica` across epochs, and relays
 * reads to a quorum. `followed-names.ts` resolves names in URLs to heights, and `register-routes.ts` has the routes.
 */

export { registerRoutes } from "./register-routes.ts";
export { RegisterService } from "./register-service.ts";
