// Trees as static files.

import { encodePath } from "../../../core/base/index.ts";
import type { Endpoint, NoParams, Route } from "./endpoint.ts";
import { jsonBytesMax, mapObject, naturalIn } from "./parse.ts";

/** Returns a file, or the listing of a directory. `path` is `TREE/PATH`, after `@HEIGHT/` for a past state. */
export const treeFileRoute: Route<{ readonly path: string }> = {
  method: "GET",
  route: "/*",
  url: ({ path }) => `/${encodePath(path)}`,
};

/** So many of the longest paths fit into one request, even if JSON escapes every character. */
export const changeTimesPathsMax = 120;

/**
 * Takes `{ tree, height, paths }`, and returns `{ timesMs }`: when each path last changed, in POSIX milliseconds, or 0
 * if that is unknown. There is no proof.
 */
export const changeTimesEndpoint: Endpoint<NoParams, readonly number[]> = {
  method: "POST",
  isIdempotent: true,
  route: "/.smalti/v1/change-times",
  url: () => "/.smalti/v1/change-times",
  requestType: "application/json",
  replyBytesMax: jsonBytesMax,
  parse: (body) =>
    mapObject(body, ({ timesMs }) =>
      (Array.isArray(timesMs) ? timesMs : [])
        .slice(0, changeTimesPathsMax)
        .map((ms) => naturalIn(ms) ?? 0),
    ),
};
