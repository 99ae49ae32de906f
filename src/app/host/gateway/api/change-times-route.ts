import type { FastifyInstance } from "fastify";
import { isTreeName, parsePath } from "../../../../core/mirror/index.ts";
import { changeTimesEndpoint, changeTimesPathsMax } from "../../../shared/api/index.ts";
import { isNatural } from "../../../shared/http/index.ts";
import { refuseCode, takeJson } from "../responses.ts";
import type { GatewayHost } from "./host-api.ts";

function isPathList(paths: unknown): paths is readonly string[] {
  return (
    Array.isArray(paths) &&
    paths.length <= changeTimesPathsMax &&
    paths.every((path) => typeof path === "string" && parsePath(path).ok)
  );
}

/** Serves the times behind `Last-Modified` for many paths at once. */
export function changeTimesRoute(server: FastifyInstance, currentHost: () => GatewayHost): void {
  server.post(changeTimesEndpoint.route, (request, reply) => {
    const { tree, height, paths } = takeJson(request);
    if (typeof tree !== "string" || !isTreeName(tree) || !isNatural(height) || !isPathList(paths))
      return refuseCode(
        reply,
        "BAD_REQUEST",
        `send a tree, a height, and up to ${changeTimesPathsMax} paths`,
      );
    const { archive, servedHeight } = currentHost();
    if (height > servedHeight)
      return refuseCode(reply, "NOT_FOUND", "this host does not have that height yet");
    return reply.send({ timesMs: paths.map((path) => archive.changedMs(tree, path, height) ?? 0) });
  });
}
