// The admin port: health checks, metrics, and the operator's requests.

import * as v from "valibot";
import type { Result } from "../../../core/base/index.ts";
import type { BlobsReport } from "../../../io/ports/index.ts";
import type { JsonObject } from "../http/index.ts";
import type { Endpoint, NoParams, Route } from "./endpoint.ts";
import { jsonBytesMax, parseFields, parseObject, parseReport } from "./parse.ts";

/** Returns `{ ok: true }` while the process runs. */
export const healthRoute: Route<NoParams> = {
  method: "GET",
  route: "/healthz",
  url: () => "/healthz",
};

/** Returns the same as {@link healthRoute}. */
export const livenessRoute: Route<NoParams> = {
  method: "GET",
  route: "/livez",
  url: () => "/livez",
};

/** Returns `{ ok: true }` if the host is ready, and otherwise 503 with `{ ok: false, why }`. */
export const readinessRoute: Route<NoParams> = {
  method: "GET",
  route: "/readyz",
  url: () => "/readyz",
};

/** Returns `{ version }`: the host's release. */
export const versionRoute: Route<NoParams> = {
  method: "GET",
  route: "/version",
  url: () => "/version",
};

/** Returns the same `HostStatus` as the public port. */
export const adminStatusRoute: Route<NoParams> = {
  method: "GET",
  route: "/status.json",
  url: () => "/status.json",
};

/** Returns the metrics in the text format of Prometheus. */
export const metricsRoute: Route<NoParams> = {
  method: "GET",
  route: "/metrics",
  url: () => "/metrics",
};

/** Takes `{ about, opinion }`, and overrides the failure detector. Returns `{ ok: true }`. */
export const setOpinionEndpoint: Endpoint<NoParams, JsonObject> = {
  method: "POST",
  route: "/opinion",
  url: () => "/opinion",
  requestType: "application/json",
  replyBytesMax: jsonBytesMax,
  parse: parseObject,
};

/** Result of a collection, or of a dry run. */
export interface CollectionReport {
  readonly heights: { readonly newest: number; readonly from: number; readonly more: number[] };
  readonly blobs: number;
  readonly removed: number;
  readonly removedBytes: number;
  /** Bytes freed by compacting packs and deleting abandoned downloads. Removed large blobs are not included. */
  readonly freedBytes: number;
  /** Blobs of retained heights that were missing locally, and how many of them were fetched. */
  readonly missing: number;
  readonly fetched: number;
  /** Blobs that were erased because they are taken down. Earlier releases omit it. */
  readonly erased?: number;
  readonly seconds: number;
}

const collectionSchema = () => v.object({ heights: v.object({ more: v.array(v.number()) }) });

/** Takes `{ dry }`, and collects garbage. Returns what was removed, or would be. */
export const collectGarbageEndpoint: Endpoint<NoParams, CollectionReport> = {
  method: "POST",
  route: "/gc",
  url: () => "/gc",
  requestType: "application/json",
  replyBytesMax: jsonBytesMax,
  parse: (body) => parseReport(body, collectionSchema(), "the report of a garbage collection"),
};

/** Data that do not match the certified transparency log. */
export interface FsckProblem {
  readonly kind: "log" | "height" | "directory" | "file" | "snapshot";
  /** Depending on `kind`: a size of the transparency log or the index of a leaf, a height, or a digest. */
  readonly what: string;
  readonly detail: string;
  readonly isRepaired: boolean;
}

/** The number of problems that a {@link FsckReport} lists. */
export const fsckProblemsMax = 10_000;

/** What a check of a host's data found and repaired. */
export interface FsckReport {
  readonly leaves: number;
  readonly heights: number;
  readonly directories: number;
  readonly files: number;
  readonly bytes: number;
  readonly problems: readonly FsckProblem[];
  /** The numbers of further problems. */
  readonly unlisted: { readonly repaired: number; readonly unrepaired: number };
}

/** A line of the response to {@link fsckRoute}: progress, or at the end the result. */
export type FsckLine =
  | { readonly files: number }
  | { readonly report: FsckReport }
  | { readonly code: string; readonly message: string };

/**
 * Takes `{ directory, repair }`, and checks the host's data while the connection is open. `directory` is optional; if
 * the host's data are elsewhere, it responds with 404. Returns a {@link FsckLine} as JSON every second.
 */
export const fsckRoute: Route<NoParams> = {
  method: "POST",
  route: "/fsck",
  url: () => "/fsck",
  requestType: "application/json",
};

/** Where a host stores its content. A host without a bucket reports only `in`. */
export type BlobStoreReport = Pick<BlobsReport, "in"> & Partial<BlobsReport>;

const parseBlobStore = (body: Uint8Array): Result<BlobStoreReport> =>
  parseReport(body, v.object({ in: v.string() }), "the report of a content store");

/** Returns where the content is stored, and the progress of its migration. */
export const blobStoreEndpoint: Endpoint<NoParams, BlobStoreReport> = {
  method: "GET",
  route: "/blobs",
  url: () => "/blobs",
  replyBytesMax: jsonBytesMax,
  parse: parseBlobStore,
};

/** Takes `{ in }`, and starts to move the content to `disk` or `s3`. Returns the same as {@link blobStoreEndpoint}. */
export const migrateBlobsEndpoint: Endpoint<NoParams, BlobStoreReport> = {
  method: "POST",
  route: "/blobs",
  url: () => "/blobs",
  requestType: "application/json",
  replyBytesMax: jsonBytesMax,
  parse: parseBlobStore,
};

/** Lets a writer that a contested refounding stopped take part in consensus again. Returns `{ ok: true }`. */
export const resumeEpochEndpoint: Endpoint<NoParams, JsonObject> = {
  method: "POST",
  route: "/epoch/resume",
  url: () => "/epoch/resume",
  replyBytesMax: jsonBytesMax,
  parse: parseObject,
};

const parsePlanId = (body: Uint8Array): Result<{ readonly id: string }> =>
  parseFields(body, v.object({ id: v.string() }), "the id of a plan");

/** Takes an optional `{ with }`, proposes a split, and agrees to it. Returns the `id` of the plan. */
export const proposeSplitEndpoint: Endpoint<NoParams, { readonly id: string }> = {
  method: "POST",
  route: "/split/propose",
  url: () => "/split/propose",
  requestType: "application/json",
  replyBytesMax: jsonBytesMax,
  parse: parsePlanId,
};

/** Takes `{ plan }` or `{ wire }`, and agrees to that plan. Returns its `id`. */
export const joinSplitEndpoint: Endpoint<NoParams, { readonly id: string }> = {
  method: "POST",
  route: "/split/join",
  url: () => "/split/join",
  requestType: "application/json",
  replyBytesMax: jsonBytesMax,
  parse: parsePlanId,
};

/** A request to the admin port can name the node key of the host that it is for. */
export const addresseeHeader = "smalti-node-key";
