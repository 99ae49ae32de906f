// Time, epochs, shared secrets, refounding and splits.

import * as v from "valibot";
import {
  type Digest,
  isDigest,
  isPublicKey,
  limits,
  ok,
  type PublicKey,
  type Result,
} from "../../../core/base/index.ts";
import type { EpochConfiguration } from "../../../core/committee/index.ts";
import { type Embargo, isTreeName } from "../../../core/mirror/index.ts";
import type { GroupRow } from "../../../core/split/index.ts";
import { isNatural, type JsonObject, objectsIn } from "../http/index.ts";
import { type Endpoint, type NoParams, query } from "./endpoint.ts";
import {
  bytesIn,
  field,
  jsonBytesMax,
  malformed,
  mapObject,
  naturalIn,
  type Parsed,
  parseFields,
  parseObject,
} from "./parse.ts";
import { type ProtocolStatus, protocolSchema } from "./state.ts";

/** Takes a Roughtime request. Returns the response, signed with the host's node key. */
export const timeEndpoint: Endpoint<NoParams, Uint8Array> = {
  method: "POST",
  isIdempotent: true,
  route: "/.smalti/v1/time",
  url: () => "/.smalti/v1/time?contexts=rfc",
  replyBytesMax: () => 4096,
  parse: ok,
};

/** Returns the hops (epoch-change proofs) out of the epoch `from` and later ones, as a CBOR list of byte strings. */
export const hopsEndpoint: Endpoint<{ readonly group: Digest; readonly from: number }, Uint8Array> =
  {
    method: "GET",
    route: "/.smalti/epochs",
    url: ({ group, from }) => `/.smalti/epochs${query({ group, from })}`,
    replyBytesMax: () => limits.syncBytesMax,
    parse: ok,
  };

/** A host's signed announcements. An upgrade change carries those of a quorum of writers. */
export interface ProtocolAnnouncements {
  readonly nodeKey: PublicKey;
  readonly release: string;
  /** One signature, in base64, for each version to which a network can upgrade. */
  readonly support: readonly { readonly version: number; readonly signature: string }[];
}

function announcementsSchema() {
  const signature = v.pipe(v.string(), v.maxLength(128));
  return v.object({ support: v.array(v.object({ version: v.number(), signature })) });
}

/** Returns the {@link ProtocolAnnouncements} of a host. Releases before 0.3.0 lack the route. */
export const protocolsEndpoint: Endpoint<NoParams, Pick<ProtocolAnnouncements, "support">> = {
  method: "GET",
  route: "/.smalti/v1/protocols",
  url: () => "/.smalti/v1/protocols",
  replyBytesMax: jsonBytesMax,
  parse: (body) => parseFields(body, announcementsSchema(), "a list of protocol versions"),
};

/** A change by administrators. */
export interface ChangeRow {
  readonly id: Digest;
  /** A human-readable summary in one line. */
  readonly change: string;
}

/** A change that lacks signatures. */
export interface ProposalRow extends ChangeRow {
  /** The change record as it is signed, base64. */
  readonly record: string;
  readonly signers: readonly PublicKey[];
  readonly missing: number;
  /** When it expires, POSIX milliseconds in order time. */
  readonly untilMs: number;
}

/** A change that takes effect at the end of the epoch. */
export interface PlannedRow extends ChangeRow {
  /** Whether it would wait for a later epoch, if this one ended now. */
  readonly waits?: boolean | undefined;
  /** Why it is impossible now. */
  readonly impossible?: string | undefined;
}

/** The current epoch of a host, and what is known of the next one. */
export interface EpochReport {
  readonly version: 1;
  readonly host: string;
  readonly network: Digest;
  readonly configuration: EpochConfiguration;
  /** When the epoch began, POSIX milliseconds in order time, and the size of the transparency log then, in leaves. */
  readonly sinceMs: number;
  readonly sinceSize: number;
  /** The current order time, POSIX milliseconds. */
  readonly nowMs: number;
  readonly planned: readonly PlannedRow[];
  readonly proposals: readonly ProposalRow[];
  /** The configuration that would follow if the epoch ended now, or why there is none. */
  readonly next: { readonly configuration: EpochConfiguration } | { readonly fault: string };
  /** Hosts that are to join. The next epoch takes those that are ready. */
  readonly joining: readonly {
    readonly name: string;
    readonly key: PublicKey;
    readonly isReady: boolean;
  }[];
  /** Convicted writers that stay, because the committee would tolerate fewer faults without them. */
  readonly convictedKept: readonly PublicKey[];
  readonly isEnding: boolean;
  /** Releases before 0.3.0 report none: they support version 1 only. */
  readonly protocol?: ProtocolStatus;
  /** Writers that announced keys for the next epoch, and writers that erased their keys of the last one. */
  readonly announced: readonly PublicKey[];
  readonly erased: readonly PublicKey[];
  /** Risks of correlated failure, one sentence each. */
  readonly warnings: readonly string[];
}

function epochSchema() {
  const [text, count, digest, key] = [v.string(), field.natural(), field.digest(), field.key()];
  const keys = v.array(key);
  const change = { id: digest, change: text };
  const configuration = v.object({
    epoch: count,
    faults: v.object({ n: count, f: count, c: count, k: count }),
    consensus: v.object({ algorithm: text, parameters: v.unknown() }),
    members: v.array(v.looseObject({ name: text, nodeKey: key, address: text, http: text })),
    administrators: keys,
    threshold: count,
    lengthMs: count,
  });
  return v.object({
    version: v.literal(1),
    host: text,
    network: digest,
    configuration,
    sinceMs: count,
    sinceSize: count,
    nowMs: count,
    planned: v.array(
      v.object({ ...change, waits: v.optional(v.boolean()), impossible: v.optional(text) }),
    ),
    proposals: v.array(
      v.object({ ...change, record: text, signers: keys, missing: count, untilMs: count }),
    ),
    next: v.union([v.object({ configuration }), v.object({ fault: text })]),
    joining: v.array(v.object({ name: text, key, isReady: v.boolean() })),
    convictedKept: keys,
    isEnding: v.boolean(),
    protocol: v.optional(protocolSchema()),
    announced: keys,
    erased: keys,
    warnings: v.array(text),
  });
}

/**
 * Whether a value is nested no deeper than a valid report. Reports are compared as JSON, and serialising recurses once
 * per level.
 */
function isShallow(value: unknown, levels = 16): boolean {
  if (typeof value !== "object" || value === null) return true;
  return levels > 0 && Object.values(value).every((child) => isShallow(child, levels - 1));
}

function parseEpochReport(body: Uint8Array): Result<EpochReport> {
  const report = parseFields(body, epochSchema(), "an epoch report");
  if (!report.ok) return report;
  // The schema mirrors the type, except for the members' other keys and labels.
  return isShallow(report.value)
    ? ok(report.value as unknown as EpochReport)
    : malformed("an epoch report");
}

/** Returns the current configuration, the planned and proposed changes, and the next configuration, without proof. */
export const epochEndpoint: Endpoint<NoParams, EpochReport> = {
  method: "GET",
  route: "/.smalti/epoch.json",
  url: () => "/.smalti/epoch.json",
  replyBytesMax: jsonBytesMax,
  parse: parseEpochReport,
};

/** An embargoed release that is not published yet. */
export interface EmbargoRow
  extends Pick<Embargo, "tree" | "publisher" | "untilMs" | "phase" | "epoch"> {
  readonly id: Digest;
  /** Whether the publisher still has the right to the tree. */
  readonly mayAppear: boolean;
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
}

function isListedEmbargo(row: JsonObject): row is JsonObject & ListedEmbargo {
  const { id, tree, publisher, untilMs, phase, shown, needs, mayAppear } = row;
  // Much later times cannot be formatted as a date.
  const areNumbers = [untilMs, shown, needs].every((value) => isNatural(value) && value < 2 ** 48);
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
    needs: field.natural(),
    mayAppear: v.boolean(),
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

/** Takes a change that administrators signed. Returns its `id`. */
export const submitChangeEndpoint: Endpoint<NoParams, JsonObject> = {
  method: "POST",
  isIdempotent: true,
  route: "/.smalti/v1/changes",
  url: () => "/.smalti/v1/changes",
  replyBytesMax: jsonBytesMax,
  parse: parseObject,
};

/** Takes the signed report of a joining host that it is ready. Returns `{ ok: true }`. */
export const reportReadyEndpoint: Endpoint<NoParams, JsonObject> = {
  method: "POST",
  route: "/.smalti/v1/ready",
  url: () => "/.smalti/v1/ready",
  replyBytesMax: jsonBytesMax,
  parse: parseObject,
};

/** Returns the proof that the log names the snapshot with which an epoch began, as CBOR for `verifyOffer`. */
export const snapshotOfferEndpoint: Endpoint<NoParams, Uint8Array> = {
  method: "GET",
  route: "/.smalti/state",
  url: () => "/.smalti/state",
  replyBytesMax: () => 2 * limits.noteBytesMax,
  parse: ok,
};

/** Returns a piece of a snapshot, or its list of pieces, by digest and length. */
export const snapshotPieceEndpoint: Endpoint<
  { readonly digest: Digest; readonly bytes: number },
  Uint8Array
> = {
  method: "GET",
  route: "/.smalti/state/:digest",
  url: ({ digest, bytes }) => `/.smalti/state/${digest}?bytes=${bytes}`,
  replyBytesMax: ({ bytes }) => bytes,
  parse: ok,
};

/** Returns the newest certified checkpoint and the last commit under it, as CBOR: the base of a refounding. */
export const refoundingBaseEndpoint: Endpoint<NoParams, Uint8Array> = {
  method: "GET",
  route: "/.smalti/v1/refounding",
  url: () => "/.smalti/v1/refounding",
  replyBytesMax: () => 2 * limits.noteBytesMax,
  parse: ok,
};

/** Takes a refounding that administrators signed. Returns the `epoch` that it begins. */
export const refoundEndpoint: Endpoint<NoParams, JsonObject> = {
  method: "POST",
  route: "/.smalti/v1/refounding",
  url: () => "/.smalti/v1/refounding",
  replyBytesMax: jsonBytesMax,
  parse: parseObject,
};

/** Takes the proof that a committee which was declared lost is alive. Returns the contested `epoch`. */
export const contestEndpoint: Endpoint<NoParams, JsonObject> = {
  method: "POST",
  route: "/.smalti/v1/contest",
  url: () => "/.smalti/v1/contest",
  replyBytesMax: jsonBytesMax,
  parse: parseObject,
};

/** A plan to split, and the members that agreed to it. */
export interface PlanRow {
  readonly id: string;
  /** Size of the log, in leaves, at which both groups would begin, and the height there. */
  readonly size: number;
  readonly height: number;
  readonly sides: readonly (readonly string[])[];
  /** Identities of the two groups. */
  readonly groups: readonly string[];
  readonly joining: readonly string[];
  readonly signed: readonly string[];
  readonly founded: readonly string[];
  /** The plan itself in base64, to be carried to hosts that cannot be reached. */
  readonly wire: string;
}

/** What a host knows of splits. */
export interface SplitsReport {
  readonly version: 1;
  readonly host: string;
  readonly network: string;
  /** Groups whose history this one continues, oldest first, itself last. */
  readonly lineage: readonly string[];
  readonly plans: readonly PlanRow[];
  readonly groups: readonly GroupRow[];
}

function splitsSchema() {
  const [text, texts] = [v.string(), field.texts()];
  const plan = v.object({
    id: text,
    size: v.number(),
    height: v.number(),
    sides: v.array(texts),
    groups: texts,
    joining: texts,
    signed: texts,
    founded: texts,
    wire: text,
  });
  return v.object({
    network: text,
    plans: v.array(plan),
    groups: v.array(v.object({ wire: text })),
  });
}

/** A {@link SplitsReport} as a client receives it: the host's group, its plans, and the founding documents of groups. */
export type SplitsResponse = Parsed<typeof splitsSchema>;

/** Returns a {@link SplitsReport}: the plans to split, and the groups that have split off. */
export const splitsEndpoint: Endpoint<NoParams, SplitsResponse> = {
  method: "GET",
  route: "/.smalti/splits.json",
  url: () => "/.smalti/splits.json",
  replyBytesMax: jsonBytesMax,
  parse: (body) => parseFields(body, splitsSchema(), "a report of splits"),
};

/** Founding documents that a host takes from one report. */
const documentsMax = 16;

/** Only the founding documents of the groups, for `readGroup`. Invalid rows are skipped. */
export const splitDocumentsEndpoint: Endpoint<NoParams, readonly Uint8Array[]> = {
  ...splitsEndpoint,
  parse: (body) =>
    mapObject(body, ({ groups }) =>
      objectsIn(groups, documentsMax).flatMap(({ wire }) => bytesIn(wire) ?? []),
    ),
};

/** Takes the founding document of the other group of a split, to accept records made for it. Returns that `group`. */
export const admitGroupEndpoint: Endpoint<NoParams, JsonObject> = {
  method: "POST",
  route: "/.smalti/v1/origins",
  url: () => "/.smalti/v1/origins",
  replyBytesMax: jsonBytesMax,
  parse: parseObject,
};

/** Returns `{ admitted }`: whether records made for that group are accepted. */
export const groupAdmittedEndpoint: Endpoint<{ readonly group: Digest }, boolean> = {
  method: "GET",
  route: "/.smalti/v1/origins/:group",
  url: ({ group }) => `/.smalti/v1/origins/${group}`,
  replyBytesMax: jsonBytesMax,
  parse: (body) => mapObject(body, ({ admitted }) => admitted === true),
};
