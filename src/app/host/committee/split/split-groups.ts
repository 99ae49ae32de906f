import type { Network } from "../../../../core/committee/index.ts";
import type { Verifier } from "../../../../core/crypto/index.ts";
import { readGroup, type SplitGroup } from "../../../../core/split/index.ts";
import { call, splitDocumentsEndpoint } from "../../../shared/api/index.ts";
import type { SsrfGuard } from "../../../shared/http/index.ts";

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
  const { ssrfGuard, signal } = deps;
  const options = { timeoutMs, ssrfGuard, ...(signal === undefined ? {} : { signal }) };
  const documents = await call(http, splitDocumentsEndpoint, {}, options).catch(() => []);
  return documents.flatMap((document) => {
    const group = readGroup(document, deps);
    return group.ok ? [group.value] : [];
  });
}
