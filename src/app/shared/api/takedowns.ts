// Takedown notices.

import type { Digest, PublicKey } from "../../../core/base/index.ts";
import type { Notice } from "../../../core/mirror/index.ts";
import type { JsonObject } from "../http/index.ts";
import type { Endpoint, NoParams } from "./endpoint.ts";
import { jsonBytesMax, parseObject } from "./parse.ts";
import { repositoryChecks } from "./publishing.ts";

/** Takes a signed notice with its approvals. Returns its `id`, by which its receipt can be requested. */
export const takedownEndpoint: Endpoint<NoParams, JsonObject> = {
  method: "POST",
  isIdempotent: true,
  route: "/.smalti/v1/takedowns",
  url: () => "/.smalti/v1/takedowns",
  headers: repositoryChecks,
  replyBytesMax: jsonBytesMax,
  parse: parseObject,
};

/** On the admin port: reads the operator's choices again, and applies them. Returns `{ ok: true }`. */
export const applyTakedownsEndpoint: Endpoint<NoParams, JsonObject> = {
  method: "POST",
  route: "/takedowns",
  url: () => "/takedowns",
  replyBytesMax: jsonBytesMax,
  parse: parseObject,
};

/** A notice in JSON. */
export interface NoticeRow {
  readonly number: number;
  readonly id: Digest;
  readonly kind: "takedown" | "lift";
  /** RFC 3339. */
  readonly time: string;
  readonly sha256: Digest;
  readonly path: string;
  readonly trees: readonly string[];
  readonly role: "administrator" | "publisher";
  readonly signer: PublicKey;
  readonly reason: string;
  readonly lifts: number | null;
  readonly liftedBy: number | null;
}

/** Returns the form in which hosts and commands show a notice. */
export function noticeRow(notice: Notice): NoticeRow {
  const { number, id, tsMs, content, path, trees, signer, reason, lifts, liftedBy } = notice;
  return {
    number,
    id,
    kind: lifts === 0 ? "takedown" : "lift",
    time: new Date(tsMs).toISOString(),
    sha256: content,
    path,
    trees: trees.length === 0 ? ["*"] : trees,
    role: trees.length === 0 ? "administrator" : "publisher",
    signer,
    reason,
    lifts: lifts || null,
    liftedBy: liftedBy || null,
  };
}
