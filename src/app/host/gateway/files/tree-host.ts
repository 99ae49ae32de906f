import type { FastifyReply, FastifyRequest } from "fastify";
import type { Digest } from "../../../../core/base/index.ts";
import type { MissingNodeError, NodeReader, Notice } from "../../../../core/mirror/index.ts";
import type { BlobStore } from "../../../../io/ports/index.ts";
import type { StaticMirrorRow } from "../../../shared/api/index.ts";
import type { Archive, PinnedTrees } from "../../store/index.ts";

/** The takedowns of some content, by its digest. On a proxy, these may throw `MissingNodeError`. */
export interface ServedTakedowns {
  /** Returns all notices, oldest first. */
  notices(content: Digest): readonly Notice[];
  /** Returns the notices by which this host withholds it. */
  followed(content: Digest): readonly Notice[];
  /** Returns the operator's reason for taking it down on this host alone. */
  localReason(content: Digest): string | undefined;
}

/** The heights that a waiting period selects at the time of one request. */
export interface DelayedHeights {
  /** Returns 0 if no height is old enough. */
  heightOf(tree: string): Promise<number>;
  /** Returns the heights, newest first, that may still serve a file which the current one lacks. */
  earlierHeights(tree: string, path: string): Promise<readonly number[]>;
}

/** A public OpenPGP key. */
export interface SigningKey {
  readonly armoured: string;
  readonly fingerprint: string;
}

/** Source of the trees served over HTTP: a host that stores them, or a proxy that fetches and verifies them. */
export interface TreeHost {
  /** Newest height that is served. */
  readonly servedHeight: number;
  readonly archive: Pick<Archive, "directories" | "entry" | "descend" | "changedMs"> & {
    height(height: number): PinnedTrees | undefined;
    readonly directoriesFrom?: number;
  };
  /** Reads directory nodes that this host wrote or verified. Without it, all lookups go through `archive`. */
  readonly storedNodes?: NodeReader | undefined;
  readonly blobs: Pick<BlobStore, "has" | "stream" | "lend" | "cold" | "readNow" | "shared">;
  /** For a proxy, which verifies ranges by the chunk list in a leaf of `archive`. Trees can state different lists for one digest. */
  readonly readerFor?: (leaf: object) => Pick<BlobStore, "stream" | "lend">;
  readonly takedowns?: ServedTakedowns | undefined;
  status(): { readonly moniker: string };
  /** Fetches a blob again that a client requested and the disk lost. */
  refetchBlob(blob: { readonly digest: Digest; readonly size: number }): void;
  /** Fetches a missing directory node, so that the request can be retried. Absent on a host that stores all of them. */
  readonly fetchNode?: (missing: MissingNodeError, request: FastifyRequest) => Promise<void>;
  /** Fetches the trees of a past height. Absent on a host that stores all of them. */
  readonly pin?: (height: number) => Promise<void>;
  /** Like `pin`, and fetches the directories above a path. Returns false if no server supplies them. */
  readonly preparePath?: (height: number, tree: string, path: string) => Promise<boolean>;
  /** A waiting period for all URLs, which no pin can shorten. */
  readonly enforcedPeriodMs?: number | undefined;
  readonly delayed?: (periodMs: number) => DelayedHeights | undefined;
  /** Returns the newest height at or before a time in POSIX milliseconds, or 0 if there is none. */
  heightAt(tsMs: number): Promise<number> | number;
  /** Returns the height that the register of this name holds. `undefined` if it holds none, or URLs may not use it. */
  readonly registerHeight?: (name: string) => Promise<number | undefined>;
  /** Returns the writers' OpenPGP key that signs a path. */
  readonly signingKey?: (tree: string, path: string) => SigningKey | undefined;
  /** Returns a trace file, like those of Debian's mirrors. */
  readonly trace?: (tsMs: number, master: string) => string;
  /** Base URL under which clients reach the host. Without it, the `Host` header of a request is used. */
  readonly externalUrl?: string | undefined;
  /** Whether the operator has declared that the file at `TREE/PATH` never changes. */
  readonly isImmutablePath?: ((path: string) => boolean) | undefined;
  /** The network that download links name. */
  readonly network?: { readonly group: Digest } | undefined;
  /** For a proxy, which serves no proofs: the mirror that download links name instead. */
  readonly upstreamUrl?: string | undefined;
  /** Whether this host still keeps the content of a height. Absent on a host that keeps everything. */
  readonly keeps?: (height: number) => boolean;
  /**
   * Returns base URLs of mirrors that hold a path which this host does not mirror. `undefined` if this host mirrors it.
   */
  readonly mirrorsHolding?: (tree: string, path: string) => readonly string[] | undefined;
  /** Returns the base URLs of all mirrors without a known problem. */
  readonly healthyMirrors?: () => readonly string[];
  readonly staticMirrors?: {
    /** Returns the base URLs of the current ones that have this file of the served height. */
    holding(file: {
      readonly tree: string;
      readonly path: string;
      readonly digest: Digest;
    }): readonly string[];
    rows(): readonly StaticMirrorRow[];
  };
  /** Maps a read error to the status and code for the client. Without it, the content counts as corrupt on disk. */
  readonly mapError?: (
    error: unknown,
  ) => { readonly status: number; readonly code: string } | undefined;
}

/** Returns the reader for the content of a leaf. */
export function readerFor(
  host: Pick<TreeHost, "blobs" | "readerFor">,
  leaf: object,
): Pick<BlobStore, "stream" | "lend"> {
  return host.readerFor?.(leaf) ?? host.blobs;
}

/** A request for a path in a tree. */
export interface TreeExchange {
  readonly request: FastifyRequest;
  readonly reply: FastifyReply;
}

/** Signs the response to a request for a file, if the client requested a signature. */
export type ResponseSigner = (
  exchange: TreeExchange,
  response: {
    readonly status: number;
    readonly height: number;
    readonly content: Digest | undefined;
  },
) => Promise<void>;
