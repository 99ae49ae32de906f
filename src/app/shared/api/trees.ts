// Trees as static files.

import { encodePath, type Route } from "./endpoint.ts";

/** Returns a file, or the listing of a directory. `path` is `TREE/PATH`, after `@HEIGHT/` for a past state. */
export const treeFileRoute: Route<{ readonly path: string }> = {
  method: "GET",
  route: "/*",
  url: ({ path }) => `/${encodePath(path)}`,
};
