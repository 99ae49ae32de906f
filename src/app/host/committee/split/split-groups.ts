import { fromBase64 } from "../../../../core/base/index.ts";
import type { Network } from "../../../../core/committee/index.ts";
import type { Verifier } from "../../../../core/crypto/index.ts";
import { readGroup, type SplitGroup } from "../../../../core/split/index.ts";
import { getJsonObject, objectsIn, type SsrfGuard } from "../../../shared/http/index.ts";

/** Founding documents that are read from one response. The others are ignored. */
const documentsMax = 16;
const timeoutMs = 2000;

/**
 * Fetches from an untrusted host the groups that split from a network. Returns those whose founding documents verify;
 * none if the host sends no usable response.
 */
export async function fetchSplitGroups(
  http: string,
  deps: {
    readonly network: Network;
    readonly verifier: Verifier;
    readonly ssrfGuard?: SsrfGuard | undefined;
    readonly signal?: AbortSignal;
  },
): Promise<readonly SplitGroup[]> {
  const url = `${http}/.smalti/splits.json`;
  const { ssrfGuard, signal } = deps;
  const options = { timeoutMs, ssrfGuard, ...(signal === undefined ? {} : { signal }) };
  const report = await getJsonObject(url, options).catch(() => undefined);
  return objectsIn(report?.["groups"], documentsMax).flatMap(({ wire }) => {
    const document = typeof wire === "string" ? fromBase64(wire) : undefined;
    const group = document && readGroup(document, deps);
    return group?.ok ? [group.value] : [];
  });
}
