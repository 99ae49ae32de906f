// Embargoes and threshold keys.

import * as v from "valibot";
import {
  type Digest,
  isDigest,
  isPublicKey,
  limits,
  type PublicKey,
} from "../../../core/base/index.ts";
import { type Embargo, isTreeName } from "../../../core/mirror/index.ts";
import { isNatural, type JsonObject, objectsIn } from "../http/index.ts";
import type { Endpoint, NoParams } from "./endpoint.ts";
import {
  bytesIn,
  field,
  jsonBytesMax,
  mapObject,
  naturalIn,
  type Parsed,
  parseFields,
  parseObject,
} from "./parse.ts";

/** An embargoed release that is not published yet. */
export interface EmbargoRow
  extends Pick<Embargo, "tree" | "publisher" | "untilMs" | "phase" | "epoch"> {
  readonly id: Digest;
  /** Whether the publisher still has the right to the tree. */
  readonly mayAppear: boolean;
  /** Approvals that no longer count, because their publishers have lost the right. */
  readonly missingApprovals: number;
  /** Number of writers that have revealed their shares, and the number needed to decrypt. */
  readonly shown: number;
  readonly needs: number;
  /** Until the embargo is decrypted: whether an ordered complaint may have revealed shares. */
  readonly exposure?: string;
}

/** An embargo, as the hosts list it. */
export interface ListedEmbargo {
  readonly id: Digest;
  /** The tree that holds the ciphertext. */
  readonly tree: string;
  readonly publisher: PublicKey;
  readonly untilMs: number;
  readonly phase: string;
  /** The number of writers that have revealed their key share, and the number needed. */
  readonly shown: number;
  readonly needs: number;
  /** Whether the publisher may still publish to the tree. */
  readonly mayAppear: boolean;
  /** Absent in the responses of earlier releases. */
  readonly missingApprovals?: number;
}

function isListedEmbargo(row: JsonObject): row is JsonObject & ListedEmbargo {
  const { id, tree, publisher, untilMs, phase, shown, needs, mayAppear } = row;
  // Much later times cannot be formatted as a date.
  const areNumbers = [untilMs, shown, needs, row["missingApprovals"] ?? 0].every(
    (value) => isNatural(value) && value < 2 ** 48,
  );
  const hasIdentity = typeof tree === "string" && isTreeName(tree) && isPublicKey(publisher);
  const hasStatus = typeof phase === "string" && typeof mayAppear === "boolean";
  return isDigest(id) && hasIdentity && areNumbers && hasStatus;
}

/**
 * Returns `{ embargoes }`: an {@link EmbargoRow} for each release that waits for its time. Clients skip invalid rows.
 */
export const embargoesEndpoint: Endpoint<NoParams, readonly ListedEmbargo[]> = {
  method: "GET",
  route: "/.smalti/v1/embargoes",
  url: () => "/.smalti/v1/embargoes",
  replyBytesMax: jsonBytesMax,
  parse: (body) =>
    mapObject(body, ({ embargoes }) =>
      objectsIn(embargoes, limits.embargoesMax).filter(isListedEmbargo),
    ),
};

const embargoHealthSchema = () =>
  v.object({
    id: v.custom<string>(isDigest),
    tree: field.treeName(),
    phase: v.string(),
    untilMs: v.optional(v.number()),
    needs: field.natural(),
    mayAppear: v.boolean(),
    missingApprovals: v.optional(field.natural()),
    epoch: v.optional(field.natural()),
    exposure: v.optional(v.string()),
  });

/** The part of an {@link EmbargoRow} that diagnostics use. Fields that earlier releases do not send are optional. */
export type EmbargoHealth = Parsed<typeof embargoHealthSchema>;

/** The embargoes, for diagnostics. One invalid row makes the reply MALFORMED. */
export const embargoHealthEndpoint: Endpoint<NoParams, readonly EmbargoHealth[]> = {
  ...embargoesEndpoint,
  parse: (body) =>
    parseFields(
      body,
      v.pipe(
        v.object({
          embargoes: v.pipe(v.array(embargoHealthSchema()), v.maxLength(limits.embargoesMax)),
        }),
        v.transform(({ embargoes }) => embargoes),
      ),
      "a list of embargoes",
    ),
};

/** Takes a message from a writer of an earlier epoch about its share of an embargo's key. Returns `{ ok: true }`. */
export const shareMessageEndpoint: Endpoint<NoParams, JsonObject> = {
  method: "POST",
  route: "/.smalti/v1/shares",
  url: () => "/.smalti/v1/shares",
  replyBytesMax: jsonBytesMax,
  parse: parseObject,
};

/** The protocol version, and the writers' signed announcements of the keys to which shares are encrypted, base64. */
export interface ShareKeysReport {
  readonly protocol: number;
  readonly keys: readonly string[];
}

/**
 * Returns a {@link ShareKeysReport}. Clients get the announcements decoded, and skip invalid ones. Releases before
 * 0.3.0 lack the route.
 */
export const shareKeysEndpoint: Endpoint<
  NoParams,
  { readonly protocol: number; readonly keys: readonly Uint8Array[] }
> = {
  method: "GET",
  route: "/.smalti/v1/share-keys",
  url: () => "/.smalti/v1/share-keys",
  replyBytesMax: jsonBytesMax,
  parse: (body) =>
    mapObject(body, ({ protocol, keys }) => ({
      protocol: naturalIn(protocol) ?? 1,
      keys: (Array.isArray(keys) ? keys : [])
        .slice(0, limits.committeeWritersMax)
        .flatMap((text) => bytesIn(text) ?? []),
    })),
};

/** A threshold key, and the progress of its DKG or resharing. */
export interface ThresholdKeyRow {
  readonly name: string;
  /** Absent until the DKG has finished. */
  readonly publicKey?: PublicKey;
  readonly createdS: number;
  /** The epoch whose writers can sign with it. */
  readonly epoch: number;
  /** The OpenPGP self-signature that binds the key to its name, base64. */
  readonly certificate?: string;
  /** The key ID of minisign and signify, if the key was imported from there; base64. */
  readonly number?: string;
  /** Number of unfinished signing requests. */
  readonly open: number;
  /** During a DKG or a resharing: the writers whose message is missing. */
  readonly waitsFor?: readonly string[];
  /** During the DKG: order time of the change that requested the key, POSIX milliseconds. */
  readonly requestedMs?: number | undefined;
  /** Whether an ordered complaint may have revealed shares. */
  readonly exposure: string;
  /** Once the current writers hold the key: those that have not confirmed their shares, if there are any. */
  readonly unconfirmed?: readonly string[];
  /** With `unconfirmed`: whether one of them has proven its share wrong, so that the key must be reshared. */
  readonly isBlamed?: boolean;
  /** With `unconfirmed` or `waitsFor`: the epochs whose writers keep their shares meanwhile. */
  readonly fallbackEpochs?: readonly number[];
}

const thresholdKeySchema = () =>
  v.object({
    name: v.string(),
    publicKey: v.optional(field.key()),
    createdS: v.number(),
    epoch: v.number(),
    certificate: v.optional(v.string()),
    number: v.optional(v.string()),
    open: v.number(),
    waitsFor: v.optional(field.texts()),
  });

/** The part of a {@link ThresholdKeyRow} that `smalti key` uses. */
export type ListedThresholdKey = Parsed<typeof thresholdKeySchema>;

/** Returns `{ keys }`: a {@link ThresholdKeyRow} for each key that the writers hold together. */
export const thresholdKeysEndpoint: Endpoint<
  NoParams,
  { readonly keys: readonly ListedThresholdKey[] }
> = {
  method: "GET",
  route: "/.smalti/v1/joint-keys",
  url: () => "/.smalti/v1/joint-keys",
  replyBytesMax: jsonBytesMax,
  parse: (body) =>
    parseFields(body, v.object({ keys: v.array(thresholdKeySchema()) }), "a list of keys"),
};

function keyHealthSchema() {
  const writers = v.optional(v.pipe(field.texts(), v.maxLength(limits.committeeWritersMax)));
  const epochs = v.pipe(v.array(field.natural()), v.maxLength(limits.committeeWritersMax));
  return v.object({
    name: field.treeName(),
    publicKey: v.optional(field.key()),
    epoch: field.natural(),
    waitsFor: writers,
    unconfirmed: writers,
    isBlamed: v.optional(v.boolean()),
    fallbackEpochs: v.optional(epochs),
    requestedMs: v.optional(field.natural()),
    exposure: v.optional(v.string()),
  });
}

/** The part of a {@link ThresholdKeyRow} that diagnostics use. Fields that earlier releases do not send are optional. */
export type KeyHealth = Parsed<typeof keyHealthSchema>;

/** The threshold keys, for diagnostics. */
export const keyHealthEndpoint: Endpoint<NoParams, readonly KeyHealth[]> = {
  ...thresholdKeysEndpoint,
  parse: (body) =>
    parseFields(
      body,
      v.pipe(
        v.object({
          keys: v.pipe(v.array(keyHealthSchema()), v.maxLength(limits.thresholdKeysMax)),
        }),
        v.transform(({ keys }) => keys),
      ),
      "a list of keys",
    ),
};

/** Takes a message from a writer of an earlier epoch about its share of a threshold key. Returns `{ ok: true }`. */
export const thresholdMessageEndpoint: Endpoint<NoParams, JsonObject> = {
  method: "POST",
  route: "/.smalti/v1/joint-keys",
  url: () => "/.smalti/v1/joint-keys",
  replyBytesMax: jsonBytesMax,
  parse: parseObject,
};
