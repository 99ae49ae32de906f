import { besideFaultyWriter } from "./faulty-writer.ts";
import { fillOrder, throughAppender } from "./ordering.ts";
import { publishInsertions, publishOne, publishTree } from "./publishing.ts";
import { getFromMirrors, getTree, lookUp, newReader, throughLight } from "./reading.ts";
import type { Scenario } from "./scenario.ts";

function withBbr(scenario: Scenario): Scenario {
  return async (setting) => {
    await setting.links.useCongestionControl("bbr");
    return scenario(setting).finally(() => setting.links.useCongestionControl("cubic"));
  };
}

/** All scenarios, by the names that `--only` takes. */
export const scenarios: ReadonlyMap<string, Scenario> = new Map([
  ["publish-medium", publishTree("medium")],
  ["publish-large", publishTree("large")],
  ["publish-small", publishTree("small")],
  ["publish-one", publishOne],
  ["faulty-writer", besideFaultyWriter],
  ["insertions", publishInsertions],
  ["get-medium", getTree("medium")],
  ["get-small", getTree("small")],
  ["get-mirrors", getFromMirrors],
  ["look-up", lookUp],
  ["light", throughLight],
  ["new-reader", newReader],
  ["appender", throughAppender],
  ["ordering", fillOrder],
  ["appender-bbr", withBbr(throughAppender)],
  ["ordering-bbr", withBbr(fillOrder)],
]);
