// The builders in a receipt are certified. A server can omit them, but cannot add, drop or replace one.

import { CodedError } from "../../../core/base/index.ts";
import type { Trust } from "../../../core/proof/index.ts";
import { type Published, requestStatus } from "../publish/index.ts";
import { requestAny } from "../verify/index.ts";

/** Replaces a receipt that names no builders with one that does, if any server has one. */
export async function withBuilders<T extends Pick<Published, "verified">>(
  known: T,
  { trust, writers }: { readonly trust: Trust; readonly writers: readonly string[] },
): Promise<T> {
  const { id, builders } = known.verified;
  if (builders !== undefined) return known;
  const found = await requestAny(writers, async (server, signal) => {
    const options = { id, waitS: 1, signal, timeoutMs: 3000 };
    const { settled } = await requestStatus(trust, server, options);
    if (settled?.verified.builders === undefined)
      throw new CodedError("NOT_FOUND", "it has no receipt that names the builders");
    return settled;
  }).catch(() => undefined);
  return { ...known, ...found?.response };
}
