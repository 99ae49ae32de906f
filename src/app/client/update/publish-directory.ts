import type { Signer } from "../../../core/crypto/index.ts";
import type { Trust } from "../../../core/proof/index.ts";
import { checkedOptions, warnOnce } from "../local/index.ts";
import type { Published, PublishProgress } from "../publish/index.ts";
import { asEpochTrust, MirrorClient } from "../verify/index.ts";
import { localUpdate } from "./local-update.ts";
import { type UpdateOptions, type UpdateSession, updateTree } from "./update-tree.ts";

/** Who publishes a directory, and what of it. The options of `smalti publish` keep their meaning. */
export interface PublishDirectoryOptions
  extends Pick<
    UpdateOptions,
    | "allowPrivateKeys"
    | "cacheDirectory"
    | "checksum"
    | "copyLinks"
    | "delete"
    | "deleteExcluded"
    | "dryRun"
    | "filesFrom"
    | "filter"
    | "from0"
    | "maxDelete"
    | "propose"
    | "strict"
  > {
  readonly trust: Trust;
  readonly signer: Signer;
  /** Base URLs. Default: those of the network's writers. */
  readonly writers?: readonly string[];
  /** Ends the work until the upload begins. After that, the update cannot be recalled. */
  readonly signal?: AbortSignal;
  /** Called during the upload. */
  readonly onProgress?: (progress: PublishProgress) => void;
  /** Called for each note, such as a skipped path or a slip in a pattern. Default: `process.emitWarning`. */
  readonly onWarning?: (message: string) => void;
}

/** The numbers of changed paths, and the proof of their publication. */
export interface PublishDirectoryResult {
  readonly added: number;
  readonly changed: number;
  readonly deleted: number;
  /** `undefined` in a dry run, and if nothing differs. */
  readonly published: Published | undefined;
}

/**
 * Publishes a directory at `target`, a `TREE[/PATH]`, as `smalti publish` does: with `.smaltiignore`, the refusal of
 * private keys and of mass deletions, the writers' signatures, and the matching of builds. Throws USAGE, BAD_LOCAL_TREE,
 * KEY_UNSAFE, KIND_CHANGED, TOO_MANY_DELETIONS, BUILD_DIFFERS, and otherwise as `publishChanges`.
 */
export async function publishDirectory(
  directory: string,
  target: string,
  options: PublishDirectoryOptions,
): Promise<PublishDirectoryResult> {
  options.signal?.throwIfAborted();
  const result = await updateTree(
    sessionOf(options),
    await localUpdate(directory, target, checkedOptions(options)),
  );
  return {
    ...result.plan.counts,
    published: result.kind === "published" ? result.published : undefined,
  };
}

/** Returns the session of a caller of the library. */
export function sessionOf(options: PublishDirectoryOptions): UpdateSession {
  const {
    signer,
    signal,
    onProgress,
    onWarning: warn = (message) => process.emitWarning(message),
  } = options;
  const trust = asEpochTrust(options.trust);
  const writers = (): readonly string[] =>
    (options.writers ?? trust.network.writers.map(({ http }) => http)).map((url) =>
      url.replace(/\/+$/, ""),
    );
  return {
    trust,
    writers,
    warn,
    client: new MirrorClient({ trust, servers: writers(), maxAgeS: Number.POSITIVE_INFINITY }),
    loadKey: async () => ({ signer, publicKey: signer.publicKey }),
    onSlip: warnOnce(warn),
    startReading: () => ({ update: () => signal?.throwIfAborted(), stop: () => undefined }),
    beforeSending: async () => {
      signal?.throwIfAborted();
      return onProgress === undefined ? {} : { onProgress };
    },
  };
}
