import {
  type ChangeList,
  changesDigest,
  decodeChanges,
  type UpdateRecord,
} from "../../../core/mirror/index.ts";
import { blobEndpoint, call, urlAt } from "../../shared/api/index.ts";
import { longResponse, ServerError } from "../../shared/http/index.ts";
import { requestAny } from "../verify/index.ts";

/** Fetches an update's change list from any server that has it, and verifies its digest. Throws NO_SERVER. */
export async function fetchChangeList(
  { tree, changes }: Pick<UpdateRecord, "tree" | "changes">,
  servers: readonly string[],
): Promise<{ readonly bytes: Uint8Array; readonly list: ChangeList }> {
  const { response } = await requestAny(servers, async (server, signal, progress) => {
    const url = urlAt(server, blobEndpoint, changes);
    const invalid = (detail: string): Error => new ServerError(url, 200, "WRONG_BYTES", detail);
    progress.expect(changes.bytes);
    const bytes = await call(server, blobEndpoint, changes, { signal, progress, ...longResponse });
    if (changesDigest(bytes) !== changes.digest)
      throw invalid("the change list is not the one that the publisher signed");
    const list = decodeChanges(bytes);
    if (!list.ok) throw invalid(list.error.detail);
    // Writers refuse such an update.
    if (list.value.tree !== tree) throw invalid("the change list belongs to another tree");
    return { bytes, list: list.value };
  });
  return response;
}
