import { createHash } from "node:crypto";
import { CodedError } from "../../../core/base/index.ts";
import { Ed25519Verifier } from "../../../core/crypto/index.ts";
import type { VerifiedHead } from "../../../core/proof/index.ts";
import type { LoadedNetwork } from "../../shared/genesis/index.ts";
import {
  AbsentError,
  type LogWitnessOptions,
  MarkFile,
  MirrorClient,
  NoticeBoard,
} from "../verify/index.ts";
import { findMirror, serversFor } from "./find-mirror.ts";
import { resolveTarget } from "./link-target.ts";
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
 * the state. Throws USAGE, IDENTITY_UNKNOWN, IDENTITY_MISMATCH, NETWORK_SPLIT, and the errors of {@link MirrorClient}.
 */
export async function openLink(
  url: string,
  { stateDirectory, ...freshness }: LinkOptions = {},
): Promise<OpenedLink> {
  const link = parseLink(url);
  if (link.identity === undefined)
    throw new CodedError(
      "IDENTITY_UNKNOWN",
      `the link to ${link.origin} names no network; ask the publisher for one that ends with #smalti=ID`,
    );
  const mount = await findMirror(link);
  const { mirror, network } = mount;
  const client = new MirrorClient({
    ...freshness,
    trust: { network, verifier: new Ed25519Verifier() },
    servers: serversFor(mirror, network),
    ...(stateDirectory === undefined ? {} : { marks: new MarkFile(stateDirectory, network.group) }),
  });
  return { network, client, ...(await resolveTarget(client, { link, mount })) };
}

/**
 * Returns the verified content of the file that a link names. Throws as {@link openLink}, TAKEN_DOWN, and TOO_LONG
 * for a file of more than `bytesMax` (default: 256 MiB).
 */
export async function readLink(
  url: string,
  { bytesMax = 256 * 1024 * 1024, ...options }: LinkOptions & { readonly bytesMax?: number } = {},
): Promise<Buffer> {
  const { client, head, tree, path } = await openLink(url, options);
  const file = await client.entry(head, tree, path);
  if (file.kind !== "file") throw new AbsentError(`${tree}/${path} is a ${file.kind}, not a file`);
  // Notices apply to all heights, so a pinned link needs those of a later state.
  const later = await client.head();
  const notices = await NoticeBoard.open(client, later.height > head.height ? later : head);
  await notices.refuseTakenDown(`${tree}/${path}`, file.digest);
  if (file.size > bytesMax)
    throw new CodedError(
      "TOO_LONG",
      `${tree}/${path} has ${file.size} bytes; raise bytesMax, or save the file with openLink and exportTree`,
    );
  const content = Buffer.alloc(file.size);
  let length = 0;
  await client.large(file, {
    offset: async () => length,
    hash: async () => createHash("sha256").update(content.subarray(0, length)),
    write: async (piece) => {
      content.set(piece, length);
      length += piece.length;
    },
    reset: async () => {
      length = 0;
    },
  });
  return content;
}
