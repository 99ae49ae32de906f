/**
 * Byzantine behaviour for real hosts, for exercises (`--byzantine`) and tests. `byzantinePorts` wraps the gateway and
 * the links of an unmodified host, so that they alter what it sends. Read this file first. `gateway.ts` and
 * `trickle.ts` falsify HTTP responses, `links.ts` withholds blocks or equivocates, `openings.ts` attacks the view
 * change of PBFT, and `registers.ts` attacks the transfer of registers to new writers.
 */

import { join } from "node:path";
import { homeOf, type LieKind, loadConfig, loadGenesis } from "../../src/app/host/config/index.ts";
import { defaultPorts, type HostPorts } from "../../src/app/host/node/index.ts";
import { Ed25519Verifier, type Signer } from "../../src/core/crypto/index.ts";
import { loadKeyFile } from "../../src/io/files/index.ts";
import {
  corruptContent,
  dishonestGateway,
  equivocatingGateway,
  hideFiles,
  offerAllPieces,
  serveStale,
} from "./gateway.ts";
import { createKeyLoader } from "./keys.ts";
import { type BroadcastInterceptor, equivocating, withholding } from "./links.ts";
import { withSecondOpenings } from "./openings.ts";
import { override } from "./override.ts";
import { withholdRegisters } from "./registers.ts";
import { withTrickle } from "./trickle.ts";

export { type BroadcastInterceptor, equivocating, withholding } from "./links.ts";

/**
 * Returns ports that make the host of a home directory Byzantine, to test that others notice. The host itself is
 * unmodified: the returned gateway and links alter what it sends. Throws KEY_*, CONFIG_*.
 */
export async function byzantinePorts(kind: LieKind, directory: string): Promise<HostPorts> {
  const home = homeOf(directory, await loadConfig(directory));
  const loadKey = async (role: "node" | "block"): Promise<Signer> =>
    (await loadKeyFile(join(home.keysDirectory, `${role}.json`), role)).signer;
  const { openGateway } = defaultPorts;
  switch (kind) {
    case "no":
      return defaultPorts;
    case "corrupt": {
      const signer = await loadKey("node");
      return {
        ...defaultPorts,
        openGateway: dishonestGateway(openGateway, (host) => corruptContent(host, signer)),
      };
    }
    case "drip":
      return {
        ...defaultPorts,
        openGateway: withTrickle(dishonestGateway(openGateway, offerAllPieces)),
      };
    case "stale":
      return { ...defaultPorts, openGateway: dishonestGateway(openGateway, serveStale) };
    case "withhold":
      return {
        ...defaultPorts,
        openGateway: dishonestGateway(openGateway, hideFiles),
        openLinks: interceptLinks(() => Promise.resolve(withholding)),
      };
    case "equivocate":
      return {
        ...defaultPorts,
        openGateway: equivocatingGateway(openGateway, serveStale),
        openLinks: interceptLinks(async () =>
          equivocating({
            network: await loadGenesis(home.genesisFile),
            signer: await loadKey("block"),
            verifier: new Ed25519Verifier(),
          }),
        ),
      };
    case "reopen":
      return withSecondOpenings(defaultPorts, createKeyLoader(home.keysDirectory));
    case "forget": {
      const signer = await loadKey("node");
      const falsify = withholdRegisters(createKeyLoader(home.keysDirectory), signer);
      return { ...defaultPorts, openGateway: dishonestGateway(openGateway, falsify) };
    }
  }
}

/** Opens links that alter every broadcast. */
function interceptLinks(
  createInterceptor: () => Promise<BroadcastInterceptor>,
): HostPorts["openLinks"] {
  return async (options) => {
    const intercept = await createInterceptor();
    const links = await defaultPorts.openLinks(options);
    return override(links, {
      broadcast: (to, frame) => {
        for (const part of intercept(to, frame)) links.broadcast(part.to, part.frame);
      },
    });
  };
}
