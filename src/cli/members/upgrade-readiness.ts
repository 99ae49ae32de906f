import { requestEpochReport } from "../../app/client/administration/index.ts";
import type { EpochTrust } from "../../app/client/verify/index.ts";
import { configurationFault } from "../../app/host/config/index.ts";
import { call, protocolsEndpoint, statusReleaseEndpoint } from "../../app/shared/api/index.ts";
import { ServerError } from "../../app/shared/http/index.ts";
import { fromBase64, type PublicKey } from "../../core/base/index.ts";
import {
  type EpochConfiguration,
  lineageOf,
  type Network,
  type ProtocolSupport,
  supportersOf,
} from "../../core/committee/index.ts";

/** One server's report of whether it supports a protocol version. */
export interface HostReadiness {
  readonly server: string;
  /** Its own name and key, unverified; `undefined` if it does not respond. */
  readonly name: string | undefined;
  readonly nodeKey: PublicKey | undefined;
  /** Why it is not ready; `undefined` if it is. */
  readonly problem: string | undefined;
  /** Whether it runs a release before 0.3.0, which predates protocol versions. */
  readonly predatesVersions: boolean;
  /** Its announcement of that version, unverified. */
  readonly support: ProtocolSupport | undefined;
}

/** A writer's verified announcement, or why there is none. */
export interface WriterReadiness {
  readonly name: string;
  readonly host: HostReadiness | undefined;
  readonly support: ProtocolSupport | undefined;
  readonly problem: string | undefined;
}

const requestOptions = { timeoutMs: 3000, deadlineMs: 5000 };

/** Queries whether a server supports a protocol version. Never rejects. */
export async function hostReadiness(server: string, version: number): Promise<HostReadiness> {
  const unknownHost = {
    server,
    name: undefined,
    nodeKey: undefined,
    predatesVersions: false,
    support: undefined,
  };
  try {
    const status = await call(server, statusReleaseEndpoint, {}, requestOptions);
    const host = { ...unknownHost, name: status.moniker, nodeKey: status.nodeKey };
    const problem = `release ${status.version}`;
    if (status.protocol === undefined)
      return { ...host, predatesVersions: true, problem: version > 1 ? problem : undefined };
    const { support } = await call(server, protocolsEndpoint, {}, requestOptions);
    const signature = fromBase64(
      support.find((entry) => entry.version === version)?.signature ?? "",
    );
    if (signature?.length !== 64) return { ...host, problem };
    return { ...host, problem: undefined, support: { nodeKey: status.nodeKey, signature } };
  } catch (error) {
    const hasResponded = error instanceof ServerError;
    return {
      ...unknownHost,
      problem: `${hasResponded ? "no valid response" : "no response"} from ${server}`,
    };
  }
}

/**
 * Finds and verifies each writer's announcement. It may come from any server, since the signature identifies the
 * writer.
 */
export function writerReadiness(
  hosts: readonly HostReadiness[],
  version: number,
  { network, verifier }: EpochTrust,
): readonly WriterReadiness[] {
  const committee = { group: network.group, configuration: network.configuration, verifier };
  return network.writers.map(({ name, nodeKey: key, http }) => {
    // The host at the writer's own address comes first, since others can claim its key.
    const atAddress = hosts.find(({ server }) => server === http.replace(/\/+$/, ""));
    const claiming = [atAddress, ...hosts].filter((host) => host?.nodeKey === key);
    const signed = claiming.find(
      (host) =>
        host?.support && supportersOf({ version, support: [host.support] }, committee).length > 0,
    );
    if (signed !== undefined)
      return { name, host: signed, support: signed.support, problem: undefined };
    const host = claiming[0] ?? atAddress;
    return {
      name,
      host,
      support: undefined,
      problem: host?.problem ?? "its announcement does not verify",
    };
  });
}

/**
 * Whether the writers' addresses are only hints: the network's identity does not cover them, so each host's genesis may
 * differ.
 */
export function hasAddressHints(network: Network): boolean {
  const { threshold, epochMs } = network.genesis;
  return (
    threshold === undefined &&
    epochMs === undefined &&
    lineageOf(network).every(({ epoch }) => epoch === 0)
  );
}

/**
 * Compares the addresses that hosts would put into the next configuration. Returns, for each server that differs from
 * most `writers`, how it differs. Such a host's log would diverge at the end of the epoch, and the host would stop.
 */
export async function addressConflicts(
  servers: readonly string[],
  writers: readonly string[],
): Promise<ReadonlyMap<string, string>> {
  const configurations = new Map<string, EpochConfiguration>();
  await Promise.all(
    servers.map(async (server) => {
      const report = await requestEpochReport(
        server,
        AbortSignal.timeout(requestOptions.deadlineMs),
      ).catch(() => undefined);
      if (report === undefined) return;
      configurations.set(
        server,
        "fault" in report.next ? report.configuration : report.next.configuration,
      );
    }),
  );
  const candidates = writers.flatMap((server) => configurations.get(server) ?? []);
  const votes = (candidate: EpochConfiguration): number =>
    candidates.filter((other) => differences(other, candidate).length === 0).length;
  const [majority] = candidates.toSorted((a, b) => votes(b) - votes(a));
  const conflicts = new Map<string, string>();
  for (const [server, configuration] of configurations) {
    const names = majority === undefined ? [] : differences(configuration, majority);
    if (names.length > 0)
      conflicts.set(server, `its genesis has different addresses for ${names.join(" and ")}`);
    else if (configurationFault(configuration) !== undefined)
      conflicts.set(server, "its genesis has an address that hosts cannot parse");
  }
  return conflicts;
}

/** Names the writers whose addresses differ between two configurations. */
function differences(own: EpochConfiguration, other: EpochConfiguration): readonly string[] {
  return own.members.flatMap(({ name, nodeKey: key, address, http }) => {
    const theirs = other.members.find((member) => member.nodeKey === key);
    return theirs === undefined || (theirs.address === address && theirs.http === http)
      ? []
      : [name];
  });
}
