import { equalBytes } from "../../../core/base/index.ts";
import type { Network } from "../../../core/committee/index.ts";
import { type Verifier, verifyNote } from "../../../core/crypto/index.ts";
import { call, pastCheckpointEndpoint } from "../../shared/api/index.ts";
import type { SsrfGuard } from "../../shared/http/index.ts";
import type { Archive, CertifiedHead } from "../store/index.ts";
import type { Heads } from "./heads.ts";

/**
 * Returns an older checkpoint that a reader can serve while content of the newest one is missing. It asks `source` for
 * the certified note of the newest checkpoint whose content is complete. `undefined` if that is not newer than the
 * served one.
 */
export async function fetchOlderHead(
  deps: {
    readonly heads: Heads;
    readonly archive: Archive;
    readonly network: Network;
  },
  source: string,
  {
    verifier,
    ssrfGuard,
  }: { readonly verifier: Verifier; readonly ssrfGuard: SsrfGuard | undefined },
): Promise<CertifiedHead | undefined> {
  const { heads, archive, network } = deps;
  const { servedHeight } = heads;
  if ((heads.newest?.due.height ?? 0) <= servedHeight) return undefined;
  const due = archive.dueUpTo(servedHeight);
  if (due === undefined || due.height === 0 || due.size <= (heads.served?.due.size ?? 0))
    return undefined;
  const options = { timeoutMs: 5000, ssrfGuard };
  const note = await call(source, pastCheckpointEndpoint, { size: due.size }, options);
  const verified = verifyNote(note, { ...network, verifier });
  if (!verified.ok || !equalBytes(verified.value.checkpoint.root, due.root)) return undefined;
  return { due, note: verified.value.note };
}
