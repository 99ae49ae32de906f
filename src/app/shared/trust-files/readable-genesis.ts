import {
  equalBytes,
  Height,
  messageOf,
  protocolVersions,
  type Result,
} from "../../../core/base/index.ts";
import {
  decodeConfiguration,
  type EpochConfiguration,
  encodeConfiguration,
  lineageOf,
  type Member,
  type Network,
} from "../../../core/committee/index.ts";
import {
  decodeLeaf,
  decodeState,
  encodeLeaf,
  encodeState,
  genesisState,
  type LogLeaf,
} from "../../../core/mirror/index.ts";
import { ConfigError } from "../genesis/index.ts";

/** Returns why a value does not survive encoding and decoding; `undefined` if it does. */
function roundTripFault<T>(
  value: T,
  encode: (value: T) => Uint8Array,
  decode: (bytes: Uint8Array) => Result<T>,
): string | undefined {
  try {
    const bytes = encode(value);
    const decoded = decode(bytes);
    if (!decoded.ok) return decoded.error.detail;
    return equalBytes(encode(decoded.value), bytes) ? undefined : "a value changes when it is read";
  } catch (error) {
    // Encoders fail an assertion on values that decoders would reject.
    return messageOf(error);
  }
}

/** Returns why hosts could not read a configuration back; `undefined` if they can. */
export function configurationFault(configuration: EpochConfiguration): string | undefined {
  return roundTripFault(configuration, encodeConfiguration, decodeConfiguration);
}

/** Returns why hosts could not read a writer's entry back; `undefined` if they can. */
export function memberFault(member: Member): string | undefined {
  return configurationFault({
    epoch: 0,
    faults: { n: 1, f: 0, c: 0, k: 0 },
    consensus: { algorithm: "", parameters: null },
    members: [member],
    administrators: [],
    threshold: 1,
    lengthMs: 0,
  });
}

/**
 * Checks the values that hosts derive from a genesis and must decode again at a restart or at the end of an epoch.
 * Returns a description of the first one that does not round-trip; `undefined` if all do.
 */
export function genesisRoundTripFault(network: Network): string | undefined {
  const [{ genesis, configuration, group } = network] = lineageOf(network);
  const { administrators, publishers, timeMs, protocol } = genesis;
  const policy = { version: 0, administrators, publishers };
  // Any digest will do, and a program that only verifies has none for the first commit.
  const state = genesisState({ policy, commit: group, timeMs, protocol });
  // Order time starts at the time of the genesis, and only advances.
  const tsMs = timeMs + lifetimeMs;
  const leaf: LogLeaf = { kind: "state", height: Height(1), state: group, tsMs };
  const faults = {
    "the writers and administrators": configurationFault(configuration),
    "the publishers or the time": roundTripFault(state, encodeState, decodeState),
    "the time": roundTripFault(leaf, encodeLeaf, decodeLeaf),
  };
  const failed = Object.entries(faults).find(([, fault]) => fault !== undefined);
  return failed && `hosts could not read back ${failed[0]} of this genesis (${failed[1]})`;
}

/** Order time that a network must be able to run for: a century, in milliseconds. */
const lifetimeMs = 100 * 365 * 86_400_000;

/**
 * Throws GENESIS_UNREADABLE for a genesis that hosts could not read back. At protocol version 1 it throws only while
 * the network is being founded: earlier releases accepted such a genesis, and the genesis of a running network cannot
 * change.
 */
export function refuseUnreadableGenesis(
  network: Network,
  { source, isFounding }: { readonly source: string; readonly isFounding: boolean },
): void {
  const { protocol = protocolVersions.oldest } = network.genesis;
  // A later version may have other limits.
  if (protocol > protocolVersions.newest) return;
  if (protocol === protocolVersions.oldest && !isFounding) return;
  const fault = genesisRoundTripFault(network);
  if (fault === undefined) return;
  throw new ConfigError(
    "GENESIS_UNREADABLE",
    `${source}: ${fault}; correct that value, and give all hosts the new genesis`,
  );
}
