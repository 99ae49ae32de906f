// npm registries serve the manifest of one version at `NAME/VERSION` and `NAME/TAG`. pnpm may need that.

import { parseLeniently } from "../../../shared/repository-layout/index.ts";
import { runFairly } from "../limits/fair-share.ts";
import { describeRewrite } from "./describe-rewrite.ts";
import type { PathContext } from "./request-context.ts";
import { readRewritten } from "./rewritten-files.ts";
import type { TreeLocation } from "./tree-location.ts";
import { refuseIfWithheld } from "./withheld.ts";

/** Parsing it takes about 50 ms. */
const packumentBytesMax = 8 * 1024 * 1024;

const own = (object: unknown, key: unknown): unknown =>
  typeof key === "string" && Object.hasOwn(Object(object), key) ? Object(object)[key] : undefined;

/** Responds to a package manager, if the location names a version in a packument. Others get 404, as the tree says. */
export async function trySendNpmVersion(
  context: PathContext,
  location: TreeLocation,
): Promise<boolean> {
  const { host, request, reply, pages } = context;
  if (!/^(p?npm|yarn|bun)\//.test(request.headers["user-agent"] ?? "")) return false;
  const { record, tree } = location;
  const [wanted, names] = [location.names.at(-1), [...location.names.slice(0, -1), "index.json"]];
  const index = host.archive.entry(record, tree, names);
  if (index?.kind !== "file" || index.size > packumentBytesMax) return false;
  if (refuseIfWithheld(context, index.digest, { tree, path: names.join("/") })) return true;
  const file = await describeRewrite(context, { ...location, names }, index, "application/json");
  const bytes = file?.tarballs && (await readRewritten(context, file));
  const manifest =
    bytes &&
    (await runFairly(request, pages, () => {
      const { versions, "dist-tags": tags } = parseLeniently(bytes.toString());
      return own(versions, own(tags, wanted) ?? wanted);
    }));
  if (!manifest) return false;
  reply.header("cache-control", "no-store").type("application/json").send(JSON.stringify(manifest));
  return true;
}
