import type { Digest } from "../../../core/base/index.ts";
import { CodedError } from "../../../core/base/index.ts";

/** Another publisher changed the same paths first. Nothing of this update was applied. */
export class ConflictError extends CodedError {
  override readonly name = "ConflictError";
  declare readonly code: "CONFLICT";
  /** The conflicting paths. */
  readonly paths: readonly string[];
  constructor(tree: string, paths: readonly string[]) {
    const lines = paths.slice(0, 10).map((path) => `\n  ${path}`);
    const more = paths.length > lines.length ? `\n  … and ${paths.length - lines.length} more` : "";
    super(
      "CONFLICT",
      `another publisher changed ${paths.length} of these paths in "${tree}" first; nothing was applied:${lines.join("")}${more}\nlook at the newest state (smalti diff TREE HEIGHT, smalti get TREE), then publish again`,
    );
    this.paths = paths;
  }
}

/** The update was ordered, and then refused for a reason other than a conflict. `code` is the outcome in upper case. */
export class RefusedError extends CodedError {
  override readonly name = "RefusedError";
  constructor(outcome: string, reason?: string) {
    super(
      outcome.toUpperCase().replaceAll("-", "_"),
      `the update was ordered and refused: ${outcome}${reason === undefined ? "" : ` (${reason})`}`,
    );
  }
}

/** The update is ordered, and takes effect once other publishers have signed it too. */
export class ApprovalNeededError extends CodedError {
  override readonly name = "ApprovalNeededError";
  declare readonly code: "APPROVAL_NEEDED";
  /** The update's id, which the other publishers approve. */
  readonly id: Digest;
  /** Number of signatures still needed. */
  readonly missing: number;
  constructor(id: Digest, missing: number, { isEmbargo = false } = {}) {
    const way = isEmbargo
      ? "without publishing the files, which would disclose them, but"
      : "by publishing the same files or";
    super(
      "APPROVAL_NEEDED",
      `${missing} more publisher${missing === 1 ? "" : "s"} must sign the update, ${way} with: smalti publisher approve ${id.slice(0, 16)}`,
    );
    this.id = id;
    this.missing = missing;
  }
}
