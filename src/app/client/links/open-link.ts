import { CodedError } from "../../../core/base/index.ts";
import { Ed25519Verifier } from "../../../core/crypto/index.ts";
import type { VerifiedHead } from "../../../core/proof/index.ts";
import type { LoadedNetwork } from "../../shared/genesis/index.ts";
import {
  EpochTrust,
  fetchWhole,
  HopFile,
  type LogWitnessOptions,
  MarkFile,
  MirrorClient,
} from "../verify/index.ts";
import type { VerifiedView } from "../view/index.ts";
import { findMirror, type LinkedMirror, serversFor } from "./find-mirror.ts";
import { resolveTarget, type TargetOptions } from "./link-target.ts";
import { parseLink } from "./parse-link.ts";

/** How a link is verified. */
export interface LinkOptions {
  /** Where to record the newest height seen, so that later calls detect a rollback. Default: nothing is stored. */
  readonly stateDirectory?: string;
  /** Oldest state to accept, in seconds since a quorum confirmed it. Default: one day. */
  readonly maxAgeS?: number;
  /** Outside witnesses that must have cosigned the state. */
  readonly logWitnesses?: LogWitnessOptions | undefined;
}

/** What a link names, and a client to read it with. */
export interface OpenedLink {
  /** The network as of its genesis. */
  readonly network: LoadedNetwork;
  /** Queries the link's mirror, and then the writers. */
  readonly client: MirrorClient;
  /** The state that the link pins, or else the newest. */
  readonly head: VerifiedHead;
  /** Empty if the link names only a mirror. */
  readonly tree: string;
  /** The path in the tree, with symbolic links resolved. */
  readonly path: string;
}

/**
 * Opens `https://mirror.example/TREE/PATH#smalti=ID`: fetches the genesis, checks it against the identity, and verifies
 * the state. The client that it returns applies no takedown notice; `download` and {@link readLink} do.
 * Throws USAGE, IDENTITY_UNKNOWN, IDENTITY_MISMATCH, NETWORK_SPLIT, and the errors of {@link MirrorClient}.
 */
export async function openLink(url: string, options: LinkOptions = {}): Promise<OpenedLink> {
  const { mount, view } = await openLinkView(url, options);
  const { client, head, tree, path } = view;
  return { network: mount.network, client, head, tree, path };
}

/** Like {@link openLink}, for a reader that applies all rules. */
export async function openLinkView(
  url: string,
  { stateDirectory, ...freshness }: LinkOptions,
  options: TargetOptions = {},
): Promise<{ readonly mount: LinkedMirror; readonly view: VerifiedView }> {
  const link = parseLink(url);
  if (link.identity === undefined)
    throw new CodedError(
      "IDENTITY_UNKNOWN",
      `the link to ${link.origin} names no network; ask the publisher for one that ends with #smalti=ID`,
    );
  const mount = await findMirror(link);
  const { mirror, network } = mount;
  const genesis = { network, verifier: new Ed25519Verifier() };
  const trust =
    stateDirectory === undefined
      ? new EpochTrust(genesis)
      : await EpochTrust.restore(genesis, new HopFile(stateDirectory, network.group));
  const client = new MirrorClient({
    ...freshness,
    trust,
    servers: serversFor(mirror, trust.network),
    moreServers: () => serversFor(mirror, trust.network),
    ...(stateDirectory === undefined ? {} : { marks: new MarkFile(stateDirectory, network.group) }),
  });
  return {
    mount,
    view: await resolveTarget(client, { link, mount }, options),
  };
}

/**
 * Returns the verified content of the file that a link names. Throws as {@link openLink}, TAKEN_DOWN, and TOO_LONG
 * for a file of more than `bytesMax` (default: 256 MiB).
 */
export async function readLink(
  url: string,
  { bytesMax = 256 * 1024 * 1024, ...options }: LinkOptions & { readonly bytesMax?: number } = {},
): Promise<Buffer> {
  const { view } = await openLinkView(url, options);
  const file = await view.openFile();
  if (file.size > bytesMax)
    throw new CodedError(
      "TOO_LONG",
      `${view.target} has ${file.size} bytes; raise bytesMax, or save the file with download`,
    );
  return fetchWhole(view.client, file);
}
