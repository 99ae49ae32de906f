import { encodeTakedown, type Takedown } from "../../../core/mirror/index.ts";
import type { Trust } from "../../../core/proof/index.ts";
import { call, takedownEndpoint } from "../../shared/api/index.ts";
import { sortByResponsiveness } from "../verify/index.ts";
import { RefusedError } from "./publish-errors.ts";
import type { Settled } from "./receipts.ts";
import { submitWithFailover } from "./submit.ts";

/** Orders a takedown notice. Resolves once its receipt is verified. Throws {@link RefusedError}, NO_QUORUM. */
export async function submitNotice(
  trust: Trust,
  servers: readonly string[],
  takedown: Takedown,
): Promise<Settled> {
  const body = encodeTakedown(takedown);
  const submission = { writers: await sortByResponsiveness(servers), id: takedown.id };
  const settled = await submitWithFailover(trust, submission, async (writer, attempt) => {
    await call(writer, takedownEndpoint, {}, { body, ...attempt });
  });
  if (settled.verified.outcome !== "published") throw new RefusedError(settled.verified.outcome);
  return settled;
}
