// How long a static mirror has lacked an update.

import { noticesTree } from "../../../core/mirror/index.ts";
import type { VerifiedHead } from "../../../core/proof/index.ts";
import { conclusion, type HealthFinding } from "../../shared/health/index.ts";
import { formatAge } from "../verify/index.ts";
import { laggingCure } from "./blame.ts";
import type { Certified } from "./certified.ts";
import type { StaticMirror } from "./static-head.ts";

/** The time that an exporter may take for an update, and the ages at which `light` and other clients refuse a state; seconds. */
const agesS = { grace: 30, staleForLight: 3600, stale: 86_400 };

/** How far a static mirror is behind. */
export interface MirrorLag {
  readonly url: string;
  readonly height: number;
  /** The newest height that any server proves. */
  readonly newest: number;
  /** For how long the mirror has lacked an update, seconds; 0 if it lacks none. */
  readonly behindS: number;
  /** Seconds since a quorum confirmed the mirror's state as the newest. */
  readonly confirmedS: number;
}

/** Compares a mirror with the newest state. */
export async function measureLag(mirror: StaticMirror, newest: Certified): Promise<MirrorLag> {
  const { url, head } = mirror;
  const secondsSince = (ms: number): number => Math.max(0, Math.round((Date.now() - ms) / 1000));
  const next = await firstLacked(mirror, newest);
  return {
    url,
    height: head.height,
    newest: newest.head.height,
    behindS: next === undefined ? 0 : Math.max(1, secondsSince(next.tsMs)),
    confirmedS: secondsSince(1000 * head.leaseS),
  };
}

/** Returns the first state with an update that the mirror lacks. One of a tree that it does not export is none. */
async function firstLacked(
  { head, trees }: StaticMirror,
  { client, head: newest }: Certified,
): Promise<VerifiedHead | undefined> {
  if (head.height >= newest.height) return undefined;
  // The hosts may have dropped a height, which then counts as different.
  const rootsAt = (state: VerifiedHead): Promise<string | undefined> =>
    client.list(state.trees).then(
      (all) =>
        JSON.stringify(all.filter(({ name }) => name === noticesTree || trees.includes(name))),
      () => undefined,
    );
  const own = await rootsAt(head);
  const isSame = async (state: VerifiedHead): Promise<boolean> =>
    own !== undefined && own === (await rootsAt(state));
  if (await isSame(newest)) return undefined;
  let [same, lacked] = [head.height, newest];
  while (lacked.height - same > 1) {
    const middle = await client.head(Math.floor((same + lacked.height) / 2)).catch(() => undefined);
    // The mirror has then lacked an update for at least that long.
    if (middle === undefined) break;
    if (await isSame(middle)) same = middle.height;
    else lacked = middle;
  }
  // The newest state has the time of the last ordered message, which need not be an update.
  return lacked === newest ? client.head(newest.height).catch(() => newest) : lacked;
}

/** An age means nothing if the writers' clocks are ahead of this machine's. */
export function clockFindings({ tsMs, leaseS }: VerifiedHead): readonly HealthFinding[] {
  const aheadS = Math.max(tsMs / 1000, leaseS) - Date.now() / 1000;
  if (aheadS <= agesS.grace) return [];
  return [
    conclusion(
      "lag-unknown",
      `the network's time is ${formatAge(aheadS)} ahead of this machine's clock, so the lag of a static mirror is not known`,
      "correct the clock that is wrong; see: smalti clock",
    ),
  ];
}

/** `code` is that of a lag at which clients refuse the mirror. */
export function lagFindings(
  { url, height, newest, behindS, confirmedS }: MirrorLag,
  code: "downloads-fail" | "url-faulty",
): readonly HealthFinding[] {
  if (confirmedS > agesS.stale) {
    const why = `the state of ${url} was last confirmed ${formatAge(confirmedS)} ago, so verifying clients refuse it`;
    return [conclusion(code, why, laggingCure, url)];
  }
  if (confirmedS > agesS.staleForLight) {
    const why = `the state of ${url} was last confirmed ${formatAge(confirmedS)} ago, so the verifying proxy refuses it`;
    return [conclusion("mirror-behind", why, laggingCure, url)];
  }
  if (behindS === 0) return [];
  const why = `${url} serves height ${height} of ${newest}, and has lacked an update for ${formatAge(behindS)}`;
  return [
    conclusion(behindS > agesS.grace ? "mirror-behind" : "mirror-copying", why, laggingCure, url),
  ];
}
