import { leafReader } from "../../app/client/builders/index.ts";
import { certifiedPolicy } from "../../app/client/publish/index.ts";
import { requestAny } from "../../app/client/verify/index.ts";
import { splitTarget } from "../../app/client/view/index.ts";
import { call, fileLocationsEndpoint, heightsEndpoint } from "../../app/shared/api/index.ts";
import { CodedError, type Digest } from "../../core/base/index.ts";
import { fetchPublisherReceipt, type Session } from "./update-details.ts";

/**
 * Returns the builders of an update that put content at `TREE/PATH`, at or below a height. Returns `undefined` if it had
 * a sole publisher, or no server proves it.
 */
export async function fetchFileBuilders(
  file: { readonly path: string; readonly height: number; readonly digest: Digest },
  session: Session,
): Promise<readonly string[] | undefined> {
  const { client, trust } = session;
  const { tree, path } = splitTarget(file.path);
  const isThere = async (height: number): Promise<boolean> => {
    const leaf = await leafReader(client, tree, height)(path);
    return leaf?.kind === "file" && leaf.digest === file.digest;
  };
  const policy = await certifiedPolicy(trust, client.servers).catch(() => undefined);
  const ranked = client.standings.map(({ url }) => url);
  const found = await requestAny(ranked, async (server, signal) => {
    const options = { signal, timeoutMs: 3000 };
    const { places } = await call(
      server,
      fileLocationsEndpoint,
      { sha256: file.digest, name: "" },
      options,
    );
    const height =
      places.find(({ path: at, from = 0 }) => at === file.path && from <= file.height)?.from ?? 0;
    if (!(await isThere(height)) || (await isThere(height - 1)))
      throw new CodedError("WRONG_PROOF", `height ${height} did not add the file`);
    const { heights } = await call(
      server,
      heightsEndpoint,
      { limit: 1, below: height + 1 },
      options,
    );
    const receipt = await fetchPublisherReceipt(
      { height, tree, update: heights[0]?.update ?? "" },
      session,
      policy,
    );
    if (receipt === undefined) throw new CodedError("WRONG_PROOF", "it names no update");
    return receipt;
  }).catch(() => undefined);
  return found?.response.builders;
}
