// Streamed uploads: from a publisher to a writer, and from there along a chain of hosts. Hosts before 0.3.0 lack these
// routes; see `publishing.ts` for theirs. The bodies are blob streams (`app/shared/http/blob-stream.ts`).

import { type Digest, isDigest, limits } from "../../../core/base/index.ts";
import { isNatural, type JsonObject, objectsIn } from "../http/index.ts";
import { type Endpoint, query } from "./endpoint.ts";
import { bytesIn, jsonBytesMax, mapObject, parseObject } from "./parse.ts";
import { repositoryChecks } from "./publishing.ts";

/** What a writer lacks of an update. */
export type UploadState =
  | { readonly state: "ordered" | "needs-changes" | "checking" }
  | {
      readonly state: "open";
      /** One bit for each distinct blob of the change list, in its order, lowest bit first. */
      readonly missing: Uint8Array;
      /** Missing blobs of which an interrupted upload left `bytes` behind. */
      readonly partial: readonly { readonly digest: Digest; readonly bytes: number }[];
    };

function readUploadState({ state, missing, partial }: JsonObject): UploadState | undefined {
  if (state === "ordered" || state === "needs-changes" || state === "checking") return { state };
  const bits = bytesIn(missing);
  if (state !== "open" || bits === undefined) return undefined;
  const rows = objectsIn(partial, limits.bulkDigestsMax).flatMap(({ digest, bytes }) =>
    isDigest(digest) && isNatural(bytes) ? [{ digest, bytes }] : [],
  );
  return { state, missing: bits, partial: rows };
}

/**
 * Takes two frames, the signed update and a relay ticket that may be empty, and then any of its blobs, the change list
 * first. Submits the update once it is complete. Returns what is still missing, with `missing` in base64; `undefined`
 * to clients if that is malformed. With `check`, a sole writer first reads the blobs that it has, and responds with
 * `checking` every few seconds until it is through.
 */
export const uploadEndpoint: Endpoint<{ readonly check?: 1 | undefined }, UploadState | undefined> =
  {
    method: "POST",
    isIdempotent: true,
    route: "/.smalti/v1/uploads",
    url: ({ check }) => `/.smalti/v1/uploads${query({ check })}`,
    headers: repositoryChecks,
    requestType: "application/vnd.smalti.stream",
    replyBytesMax: jsonBytesMax,
    parse: (body) => mapObject(body, readUploadState),
  };

/**
 * Takes one frame, a relay ticket, and then the change list and blobs of an update that is still being uploaded. Without
 * items it only checks the ticket. `via` has a tag for each host that the chain has tried; without any, the host
 * does not pass the content on. Returns `{}`.
 */
export const relayEndpoint: Endpoint<{ readonly via: readonly string[] }, JsonObject> = {
  method: "POST",
  isIdempotent: true,
  route: "/.smalti/v1/relays",
  url: ({ via }) => `/.smalti/v1/relays${query({ via: via.join("-") })}`,
  requestType: "application/vnd.smalti.stream",
  replyBytesMax: jsonBytesMax,
  parse: parseObject,
};

/** How much of the content of a pending update a host has, as it claims. */
export interface StoredContent {
  /** Includes the change list, and blobs that are still arriving. */
  readonly storedBytes: number;
  readonly isComplete: boolean;
}

/** Returns how much of a pending update the host has; `undefined` to clients if that is malformed. */
export const storedContentEndpoint: Endpoint<{ readonly id: Digest }, StoredContent | undefined> = {
  method: "GET",
  route: "/.smalti/v1/updates/:id/stored",
  url: ({ id }) => `/.smalti/v1/updates/${encodeURIComponent(id)}/stored`,
  replyBytesMax: jsonBytesMax,
  parse: (body) =>
    mapObject(body, ({ storedBytes, isComplete }) =>
      isNatural(storedBytes) ? { storedBytes, isComplete: isComplete === true } : undefined,
    ),
};
