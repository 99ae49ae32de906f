import { limits } from "../../../core/base/index.ts";
import type { Leaf } from "../../../core/mirror/index.ts";
import { markerDirectory, removedPath } from "../../shared/repository-layout/index.ts";
import { viewOfState } from "../view/index.ts";
import { type Certified, entryAt } from "./certified.ts";

export type File = Extract<Leaf, { kind: "file" }>;

/** A request for a file. `deleted`: the file that the path had until recently. */
export interface FileTarget {
  readonly kind: "file" | "deleted";
  readonly path: string;
  readonly file: File;
  /** The digests of its chunks, which verify a download that is not read to its end. */
  readonly chunks?: Uint8Array | undefined;
  /** Whether a whole repository is unusable without it, or the user has asked about it. */
  readonly isRequired?: boolean;
}

/** Something that users request. The path begins with the tree. */
export type Target =
  | FileTarget
  /** A file that clients try first, and that does not exist. */
  | { readonly kind: "absent"; readonly path: string }
  /** A key that hosts generate. */
  | { readonly kind: "key"; readonly path: string; readonly accepts: (body: Buffer) => boolean }
  /** The page of a Python project, or of an npm package. */
  | {
      readonly kind: "project" | "packument";
      readonly path: string;
      /** The `index.html` or `index.json` in that directory. */
      readonly file: File;
      /** Another path that hosts redirect to the page. */
      readonly via?: string;
      /** Looks up a file that the page names; `undefined` unless it should be served. */
      readonly fileAt: (path: string) => Promise<FileTarget | undefined>;
      /** Returns why the client cannot use a served page of that media type. */
      readonly compare: (served: Buffer, type: string) => Promise<string | undefined>;
    };

/** Returns the target for a file, unless that is absent or taken down. */
export async function servedFile(state: Certified, path: string): Promise<FileTarget | undefined> {
  const file = await entryAt(state, path);
  const target = file?.kind === "file" ? ({ kind: "file", path, file } as const) : undefined;
  return target && (await isCurrent(state, target)) ? target : undefined;
}

/** Larger files are not read to their end, bytes. */
export const wholeBytesMax: number = 16 * 1024 * 1024;

/** Whether a path is one of a repository's own records, which no client requests. */
export const isInternal = (path: string): boolean =>
  path.includes(`/${markerDirectory}/`) || path.includes(`/${removedPath("")}`);

/** Whether only a host responds to a request, and an export cannot. */
export const isGenerated = (target: Target): boolean => target.kind === "key" || "via" in target;

/** Returns the path that is requested. */
export const requestedPath = (target: Target): string =>
  ("via" in target && target.via) || target.path;

/** Returns the path of the file that is served for a request. */
export function storedPath({ kind, path }: Pick<Target, "kind" | "path">): string {
  if (kind === "project") return `${path}/index.html`;
  return kind === "packument" ? `${path}/index.json` : path;
}

/** Whether a target still is what it was in the state that was surveyed. No server's claim excuses a response. */
export async function isCurrent(state: Certified, target: Target): Promise<boolean> {
  if (target.kind === "key") return true;
  const path = storedPath(target);
  const entry = await entryAt(state, path);
  if (target.kind === "deleted" || target.kind === "absent") return entry === undefined;
  const notices = await viewOfState(state.client, state.head).notices();
  const isSame = entry?.kind === "file" && entry.digest === target.file.digest;
  return isSame && (await notices.covering(path, entry.digest)).length === 0;
}

/** Adds the chunk list of a large file. */
export async function withChunks({ client }: Certified, target: Target): Promise<Target> {
  if (target.kind !== "file" || target.file.size <= limits.blobChunkBytes) return target;
  const { chunks } = target.file;
  // The publisher may have stated no chunk list, or a false one.
  return {
    ...target,
    chunks: chunks && (await client.chunkList({ ...target.file, chunks }).catch(() => undefined)),
  };
}
