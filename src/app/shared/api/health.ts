import type { JsonObject } from "../http/index.ts";
import type { Endpoint, NoParams, Route } from "./endpoint.ts";
import { parseObject } from "./parse.ts";

/**
 * Returns the host's status with a field `health`; read it with `observation`. With `probe`, a writer first has a message
 * ordered, and contacts the other writers. Releases before 0.4.0 ignore the query.
 */
export const hostHealthEndpoint: Endpoint<{ readonly mode: "known" | "probe" }, JsonObject> = {
  method: "GET",
  route: "/.smalti/status.json",
  // The time gets the request past a cache that ignores Cache-Control.
  url: ({ mode }) => `/.smalti/status.json?health=${mode}&at=${Date.now()}`,
  replyBytesMax: () => 65_536,
  parse: parseObject,
};

/** Returns the same on the admin port, with what strangers are not told. */
export const privateHealthEndpoint: Endpoint<NoParams, JsonObject> = {
  ...hostHealthEndpoint,
  route: "/status.json",
  url: () => "/status.json?health=known",
  replyBytesMax: () => 65_536,
};

/** Returns `{ hosts, state }`: the findings about the writers and this host, and about the replicated state. */
export const findingsRoute: Route<NoParams> = {
  method: "GET",
  route: "/.smalti/v1/findings",
  url: () => "/.smalti/v1/findings",
};
