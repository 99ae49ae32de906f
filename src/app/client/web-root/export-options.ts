import type { metadataNames } from "../../shared/static-layout/index.ts";
import type { LinkOptions } from "../links/index.ts";
import type { MirrorClient } from "../verify/index.ts";
import type { Tracer } from "./trace-files.ts";

/** What one update of a web root did. */
export interface WebRootUpdate {
  /** With a waiting period, the greatest height of the trees. */
  readonly height: number;
  readonly directory: string;
  /** The trees that are up to date. */
  readonly trees: readonly string[];
  /** Paths that were written or adopted. */
  readonly files: number;
  /** Downloaded bytes of content. */
  readonly bytes: number;
  readonly deleted: number;
  /** Paths that are taken down, or unsafe in a web root. */
  readonly omitted: number;
}

/** What to export, where to, and how. */
export interface WebRootExportOptions {
  readonly client: MirrorClient;
  /** The text of the genesis file, for download links. */
  readonly genesis: string;
  /** The web root. */
  readonly directory: string;
  /** A private directory outside it, for records and unfinished files. */
  readonly stateDirectory: string;
  /** Default: all trees. */
  readonly trees?: readonly string[] | undefined;
  /** A waiting period. Such an export has no proofs, which would claim the newest state. */
  readonly periodMs?: number | undefined;
  /** Whether to apply each update until `signal` aborts. */
  readonly follow?: boolean | undefined;
  /** How long deleted files stay. Default: three days. */
  readonly keepDeletedMs?: number | undefined;
  /** The largest share of a tree's directory, from 0 to 1, that may be unknown to the tree. Default: 0.5. */
  readonly maxDelete?: number | undefined;
  /** How the files of earlier runs are checked: by `content`, by `metadata` (the default), or not at all. */
  readonly check?: "content" | "metadata" | "none" | undefined;
  /** A shell command to run after each update and each lease renewal. */
  readonly hook?: string | undefined;
  /** With it, the trace files of Debian or Arch Linux are written. */
  readonly tracer?: Tracer | undefined;
  /** The public URL of the web root. With it, npm can install from there. */
  readonly external?: string | undefined;
  /** The directory for the proofs. Default: the existing one, or `.smalti`. */
  readonly metadataName?: (typeof metadataNames)[number] | undefined;
  /** Ends the export at its next progress, which is safe at any moment. */
  readonly signal?: AbortSignal | undefined;
  /** Called for the first update, and for each that changes the height or a file. */
  readonly onUpdate?: ((update: WebRootUpdate) => void) | undefined;
  /** Called for each note, such as an omitted path. */
  readonly onWarning?: ((message: string) => void) | undefined;
}

/** Like {@link WebRootExportOptions}, with a download link as the source. Its tree and waiting period apply. */
export interface WebRootLinkOptions
  extends Omit<WebRootExportOptions, "client" | "genesis">,
    Pick<LinkOptions, "maxAgeS" | "logWitnesses"> {
  readonly link: string;
}
