import { join } from "node:path";
import { homeOf, loadConfig } from "../../app/host/config/index.ts";
import { addresseeHeader, call, type Endpoint, type NoParams } from "../../app/shared/api/index.ts";
import { loadKeyFile } from "../../io/files/index.ts";
import { type CommonOptions, homeDirectory } from "./context.ts";

/**
 * Sends a request to the admin port of the host in the home directory. Several homes may name one port, so another host
 * refuses it with OTHER_HOST. A user who cannot read the node key reaches whichever host listens there.
 */
export async function callAdminPort<Reply>(
  options: CommonOptions,
  endpoint: Endpoint<NoParams, Reply>,
  request: { readonly body?: string; readonly timeoutMs?: number } = {},
): Promise<Reply> {
  const directory = homeDirectory(options);
  const config = await loadConfig(directory);
  const keyFile = join(homeOf(directory, config).keysDirectory, "node.json");
  const headers = await loadKeyFile(keyFile, "node").then(
    ({ publicKey }) => ({ [addresseeHeader]: publicKey }),
    () => ({}),
  );
  return call(`http://${config.admin.listen}`, endpoint, {}, { ...request, headers });
}
