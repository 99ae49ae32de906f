import { CodedError, fromBase64, limits } from "../../../core/base/index.ts";
import { lineageOf, type Network } from "../../../core/committee/index.ts";
import { Ed25519Verifier } from "../../../core/crypto/index.ts";
import { verifyHop } from "../../../core/proof/index.ts";
import { genesisEndpoint } from "../../shared/api/index.ts";
import { type LoadedNetwork, parseGenesis } from "../../shared/genesis/index.ts";
import { parseJsonObject } from "../../shared/http/index.ts";
import { getMetadata } from "../verify/index.ts";

/** A genesis file, and the network that it defines. */
export interface MirrorGenesis {
  readonly text: string;
  readonly network: LoadedNetwork;
}

/**
 * Fetches the genesis of a mirror, and removes what the network's identity does not cover: later epochs, which the
 * client follows by itself, and the writers' URLs where they are only hints. The caller must check the identity.
 */
export async function fetchGenesis(mirror: string): Promise<MirrorGenesis> {
  const source = "its genesis";
  const { reply } = await getMetadata(mirror, { endpoint: genesisEndpoint, params: {} });
  const served = reply.replace(/^\ufeff/, "");
  const { epochs, ...json } = parseJsonObject(served) ?? {};
  const hops = Array.isArray(epochs) ? epochs : [];
  if (hops.length > limits.hopsKept)
    throw new CodedError("GENESIS_MALFORMED", `${source} lists too many epochs`);
  const network = parseGenesis(served, source);
  const { threshold, epochMs, writers } = network.genesis;
  const areHints = threshold === undefined && epochMs === undefined;
  const covered = {
    ...json,
    writers: writers.map((writer) => (areHints ? { ...writer, http: mirror } : writer)),
    epochs: hopsBeforeSplits(network, hops),
  };
  const text = `${JSON.stringify(covered, null, 2)}\n`;
  return { text, network: parseGenesis(text, source) };
}

/** Returns the hops (epoch-change proofs) of the groups from which a network split. The splits need them to verify. */
function hopsBeforeSplits(last: Network, hops: readonly string[]): readonly string[] {
  const verifier = new Ed25519Verifier();
  const founders = lineageOf(last).filter(
    ({ epoch, group }) => epoch === 0 && group !== last.group,
  );
  const kept: string[] = [];
  for (let network of founders)
    for (const hop of hops) {
      const next = verifyHop({ network, verifier }, fromBase64(hop) ?? new Uint8Array(0));
      if (!next.ok) continue;
      network = next.value;
      kept.push(hop);
    }
  return kept;
}
