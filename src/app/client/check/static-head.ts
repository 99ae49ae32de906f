import { setTimeout as sleep } from "node:timers/promises";
import { isTreeName } from "../../../core/mirror/index.ts";
import type { Trust, VerifiedHead } from "../../../core/proof/index.ts";
import { MirrorClient, poolOf } from "../verify/index.ts";
import { retryMs } from "./downloads.ts";
import { otherBudgetMs } from "./user-request.ts";

/** A web server with an exported copy, and the state that it proves. */
export interface StaticMirror {
  readonly url: string;
  readonly head: VerifiedHead;
  readonly trees: readonly string[];
}

/** Returns `undefined` unless the URL is that of a static mirror of this network. It is as patient as with any download. */
export async function staticHead(trust: Trust, url: string): Promise<StaticMirror | undefined> {
  const request = () =>
    poolOf(new MirrorClient({ trust, servers: [url], marks: "none" }))
      .sources.head(url, undefined, { timeoutMs: otherBudgetMs, deadlineMs: otherBudgetMs })
      .catch(() => undefined);
  const first = await request();
  const received = first?.ok ? first : await sleep(retryMs).then(request);
  if (!received?.ok || received.value.json["static"] === undefined) return undefined;
  const claimed: unknown[] = [Object(received.value.json["static"]).trees].flat();
  const trees = claimed.filter((name) => typeof name === "string").filter(isTreeName);
  return { url, head: received.value.verified, trees };
}
