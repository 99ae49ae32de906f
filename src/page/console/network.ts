import { readGenesis } from "../../app/shared/genesis/index.ts";
import { limits } from "../../core/base/index.ts";
import { bytes, list, read } from "../../core/codec/index.ts";
import { anyAlgorithm } from "../../core/consensus/index.ts";
import { Ed25519Verifier } from "../../core/crypto/index.ts";
import { dagForJudges } from "../../core/dag/index.ts";
import { votingForJudges } from "../../core/pbft/index.ts";
import { type Trust, walkHops } from "../../core/proof/index.ts";
import { hostOfPage } from "./paths.ts";
import { collectPromptResponses, getBytes, getText } from "./request.ts";

const algorithms = [dagForJudges, ...votingForJudges, anyAlgorithm];
const verifier = new Ed25519Verifier();
const hopsShape = list(bytes(limits.hopBytesMax), limits.hopsAtOnce);

/** Reads the genesis of the host that sent this page, or of another one if the page was opened from a file. */
export async function loadNetwork(seeds: readonly string[]): Promise<Trust> {
  let lastError: unknown;
  const origins = location.protocol.startsWith("http") ? [hostOfPage(location)] : [];
  for (const seed of [...origins, ...seeds])
    try {
      const text = await getText(`${seed}/.smalti/genesis.json`);
      return { network: readGenesis(text, "genesis", algorithms), verifier };
    } catch (error) {
      lastError = error;
    }
  throw lastError;
}

/** Follows epoch-change proofs (hops) to the newest epoch that any of the hosts can prove. */
export async function followEpochs(trust: Trust, hosts: readonly string[]): Promise<Trust> {
  for (let { network } = trust; ;) {
    const previousEpoch = network.epoch;
    const query = `group=${network.group}&from=${previousEpoch}`;
    const responses = await collectPromptResponses(
      hosts.map((host) => getBytes(`${host}/.smalti/epochs?${query}`)),
    );
    for (const wire of responses) {
      const hops = read(wire, hopsShape, "hops");
      network = walkHops({ network, verifier }, hops.ok ? hops.value : []);
    }
    if (network.epoch === previousEpoch) return { network, verifier };
  }
}
