import type { BoundedMap } from "../../../../core/base/index.ts";
import type { FairLimiter } from "../../../shared/async/index.ts";
import type { PieceHashes } from "../api/piece-hashes.ts";
import type { Catalogs } from "../repositories/catalogs.ts";
import type { File } from "./file-headers.ts";
import type { HotFiles } from "./hot-files.ts";
import type { Listings } from "./listings.ts";
import type { RewrittenFile } from "./rewritten-files.ts";
import type { ResponseSigner, TreeExchange, TreeHost } from "./tree-host.ts";

/** The cached part of the response for a file. Ranges and preconditions are evaluated for each request. */
export interface FileResponse {
  readonly file: File;
  readonly height: number;
  /** Whether the file is at the requested path itself: no link, no index page, no past height. */
  readonly isDirect: boolean;
  /** Whether the file belongs to an OCI registry. OCI clients get no headers that they do not know. */
  readonly isOci: boolean;
  readonly tree: string;
  readonly path: string;
  /** Set if the file is rewritten for some clients. */
  readonly rewritten?: RewrittenFile;
  readonly headers: Readonly<Record<string, string>>;
}

/** A request for a tree, and the caches that all requests share. */
export interface RequestContext extends TreeExchange {
  readonly host: TreeHost;
  /** Cached responses by height, `Accept` header for JSON, and decoded path, with keys of up to `keyLengthMax`. */
  readonly responses: BoundedMap<string, FileResponse>;
  readonly hot: HotFiles;
  /** Called with the bytes of a small file that is sent as a whole. */
  readonly onBody?: (body: Buffer) => void;
  readonly listings: Listings;
  readonly pages: FairLimiter;
  readonly catalogs: Catalogs;
  readonly pieces: PieceHashes;
  readonly sign: ResponseSigner | undefined;
}

/** A request whose path is decoded. */
export interface PathContext extends RequestContext {
  /** Key in {@link RequestContext.responses}. */
  readonly key: string;
  /** Percent-decoded. */
  readonly path: string;
  /** As the client sent it, normalised. */
  readonly rawPath: string;
}
