import { protocolVersions, toBase64 } from "../../../core/base/index.ts";
import { type Network, signSupport } from "../../../core/committee/index.ts";
import type { MirrorState } from "../../../core/mirror/index.ts";
import type { LoadedKey } from "../../../io/files/index.ts";
import type { ProtocolAnnouncements, ProtocolStatus } from "../../shared/api/index.ts";
import { version as release } from "../config/index.ts";

/** Announces the protocol versions that this host supports. It signs once, however many requests arrive. */
export class ProtocolAnnouncer {
  readonly announcements: ProtocolAnnouncements;

  constructor({ network, nodeKey }: { readonly network: Network; readonly nodeKey: LoadedKey }) {
    const { oldest, newest } = protocolVersions;
    const support = Array.from({ length: newest - oldest }, (_, i) => {
      const version = oldest + 1 + i;
      const { signature } = signSupport(network.group, version, nodeKey.signer);
      return { version, signature: toBase64(signature) };
    });
    this.announcements = { nodeKey: nodeKey.publicKey, release, support };
  }
}

/** Returns the protocol versions that a host reports in its status and its epoch report. */
export function protocolStatus({
  protocol,
  membership,
  commitChanges,
}: MirrorState): ProtocolStatus {
  const upgrades = membership.planned.flatMap(({ change }) =>
    change.kind === "upgrade" ? [change.version] : [],
  );
  const planned = upgrades.length === 0 ? undefined : Math.max(...upgrades);
  return { version: protocol, supported: protocolVersions.newest, planned, commitChanges };
}
