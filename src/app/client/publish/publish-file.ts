import { basename } from "node:path";
import { CodedError } from "../../../core/base/index.ts";
import type { Signer } from "../../../core/crypto/index.ts";
import { isPlainTreeName } from "../../../core/mirror/index.ts";
import type { Trust } from "../../../core/proof/index.ts";
import { resolveFile, scanFile } from "../local/index.ts";
import { asEpochTrust, differs, MirrorClient, newestHeadIfAny } from "../verify/index.ts";
import { findFileDestination } from "./destination.ts";
import { planPublish } from "./plan.ts";
import { refuseForeignKey } from "./private-keys.ts";
import { publishChanges } from "./publish.ts";
import type { Published } from "./receipts.ts";

/**
 * Publishes a local file at `target`, a `TREE/PATH`, and leaves the rest of the tree as it is. If the target is a
 * directory or ends with a slash, the file keeps its name. Returns `undefined` if the tree has the same file already.
 *
 * Throws USAGE for an invalid target, BAD_LOCAL_TREE if there is no such file, KIND_CHANGED if something of the tree is
 * in the way, KEY_UNSAFE for a private key, and otherwise as {@link publishChanges}.
 */
export async function publishFile(
  file: string,
  target: string,
  options: {
    readonly trust: Trust;
    readonly signer: Signer;
    /** Base URLs. Default: those of the network's writers. */
    readonly writers?: readonly string[];
    /** Whether to publish a private key that is meant to be public. Never the key of `signer`. */
    readonly allowPrivateKeys?: boolean;
  },
): Promise<Published | undefined> {
  const [tree = "", ...names] = target.split("/");
  if (!isPlainTreeName(tree))
    throw new CodedError(
      "USAGE",
      `${JSON.stringify(target)} does not begin with a valid tree name; pass TREE/PATH`,
    );
  const local = await scanFile(await resolveFile(file));
  const trust = asEpochTrust(options.trust);
  const writers = (): readonly string[] =>
    options.writers ?? trust.network.writers.map(({ http }) => http);
  const client = new MirrorClient({ trust, servers: writers(), maxAgeS: Number.POSITIVE_INFINITY });
  const head = await newestHeadIfAny(client);
  const address = { head, tree, path: names.join("/") };
  const { path, entry, obstacle } = await findFileDestination(client, address, basename(file));
  if (obstacle !== undefined || entry?.kind === "directory")
    throw new CodedError(
      "KIND_CHANGED",
      `${tree}/${obstacle?.path ?? path} is in the way; remove it, or choose another target`,
    );
  const difference = { path, before: entry, after: local.leaf };
  if (!differs(difference)) return undefined;
  return publishChanges({
    ...options,
    trust,
    writers: writers(),
    plan: planPublish({
      tree,
      baseHeight: head?.height ?? 0,
      differences: [difference],
      delete: false,
    }),
    local: new Map([[path, local]]),
    onForeignKey: refuseForeignKey,
  });
}
