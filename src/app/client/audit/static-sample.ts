import { createHash } from "node:crypto";
import { encodePath } from "../../../core/base/index.ts";
import type { VerifiedHead } from "../../../core/proof/index.ts";
import { type MirrorClient, NoHonestServerError } from "../verify/index.ts";

const outcomes: Readonly<Record<string, "wrong" | "missing">> = {
  VERIFICATION_FAILED: "wrong",
  MIRROR_LATE: "missing",
};

/**
 * Reads a file, and the directories above it, with a client of one static mirror. `isOutdated` tells whether the
 * network has replaced the file since the mirror's head.
 */
export async function auditStaticFile(
  client: MirrorClient,
  { path, head }: { readonly path: string; readonly head: VerifiedHead },
  isOutdated: () => Promise<boolean>,
): Promise<{
  readonly outcome: "right" | "wrong" | "missing" | "no answer";
  readonly detail: string;
}> {
  const [tree = "", ...names] = path.split("/");
  try {
    const entry = await client.entry(head, tree, names.join("/"));
    client.trim(50_000);
    if (entry.kind === "file" && entry.size === 0)
      await client.small(entry.digest, `/${encodePath(path)}`);
    else if (entry.kind === "file")
      await client.large(entry, {
        offset: async () => 0,
        hash: async () => createHash("sha256"),
        write: async () => undefined,
        reset: async () => undefined,
      });
    return { outcome: "right", detail: "" };
  } catch (error) {
    if (!(error instanceof NoHonestServerError)) throw error;
    const outcome = outcomes[error.code] ?? "no answer";
    if (outcome === "wrong" && (await isOutdated()))
      return { outcome: "no answer", detail: "the file has changed since the mirror's height" };
    return { outcome, detail: error.message.split("\n").at(-1)?.trim() ?? "" };
  }
}
