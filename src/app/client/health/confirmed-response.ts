import { CodedError } from "../../../core/base/index.ts";
import type { Network } from "../../../core/committee/index.ts";
import { fanOut, OrderedSelector } from "../../shared/http/index.ts";

/** Sends a request to all writers, and returns the first response that `f + 1` of them agree on. Lagging writers may give `undefined`, so that takes a quorum. Throws NO_QUORUM. */
export async function confirmedResponse<T>(
  { writers, faults, quorum }: Network,
  request: (server: string, signal: AbortSignal) => Promise<T>,
): Promise<T> {
  const counts = new Map<string, number>();
  const enough = faults.f + 1;
  const unconfirmed = new CodedError(
    "NO_QUORUM",
    `fewer than ${enough} writers gave the same response, so it cannot be trusted; try again, or see: smalti status`,
  );
  const { responses } = await fanOut({
    selector: new OrderedSelector(writers, { atOnce: writers.length }),
    request: async ({ http }, { signal }) => {
      const response = await request(http, signal);
      const key = JSON.stringify(response);
      const count = (counts.get(key) ?? 0) + 1;
      counts.set(key, count);
      if (count < (response === undefined ? quorum : enough)) throw unconfirmed;
      return response;
    },
    cutsStragglers: true,
  });
  for (const response of responses.values()) return response;
  throw unconfirmed;
}
