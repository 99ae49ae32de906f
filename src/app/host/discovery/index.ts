export type { NeighbourHost } from "./neighbour-routes.ts";
export { neighbourRoutes } from "./neighbour-routes.ts";
export { Neighbours } from "./neighbours.ts";
