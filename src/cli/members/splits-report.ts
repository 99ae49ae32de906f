import * as v from "valibot";
import type { Trust } from "../../app/client/trees/index.ts";
import { askJson, ServerError } from "../../app/shared/http/index.ts";
import { fromBase64, type Result } from "../../core/base/index.ts";
import { lineageOf, type Network } from "../../core/committee/index.ts";
import { readGroup, type SplitGroup } from "../../core/split/index.ts";

const text = v.string();
const texts = v.array(text);

const schema = v.object({
  network: text,
  plans: v.array(
    v.object({
      id: text,
      size: v.number(),
      height: v.number(),
      sides: v.array(texts),
      groups: texts,
      joining: texts,
      signed: texts,
      founded: texts,
      wire: text,
    }),
  ),
  groups: v.array(v.object({ wire: text })),
});

/** A server's report on splits: its group, the plans that it knows, and the founding documents of groups. */
export type SplitsResponse = v.InferOutput<typeof schema>;

/** Requests a server's report on splits. The response is not verified. Throws ServerError. */
export async function fetchSplits(
  server: string,
  options: { readonly timeoutMs?: number } = {},
): Promise<SplitsResponse> {
  const parsed = v.safeParse(
    schema,
    await askJson<unknown>(`${server}/.smalti/splits.json`, options),
  );
  if (parsed.success) return parsed.output;
  throw new ServerError(server, 200, "MALFORMED", "the response is not a report of splits");
}

/** A group with the network from which it split. */
export interface Split {
  readonly group: SplitGroup;
  readonly parent: Network;
}

/** Verifies the founding document of a group that split from this network or from one of its ancestors. */
export function provenSplit(
  { wire }: SplitsResponse["groups"][0],
  { network, verifier }: Trust,
): Result<Split> {
  const bytes = fromBase64(wire) ?? new Uint8Array(0);
  let last: Result<Split> = { ok: false, error: { code: "WRONG_GROUP", detail: "unknown" } };
  for (const parent of lineageOf(network)) {
    const group = readGroup(bytes, { network: parent, verifier });
    if (group.ok) return { ok: true, value: { group: group.value, parent } };
    last = group;
  }
  return last;
}
