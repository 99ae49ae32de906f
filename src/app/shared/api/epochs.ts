// Time, epochs and refounding.

import * as v from "valibot";
import { type Digest, limits, ok, type PublicKey, type Result } from "../../../core/base/index.ts";
import type { EpochConfiguration } from "../../../core/committee/index.ts";
import type { JsonObject } from "../http/index.ts";
import { type Endpoint, type NoParams, query } from "./endpoint.ts";
import { field, jsonBytesMax, malformed, parseFields, parseObject } from "./parse.ts";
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
export const hopsEndpoint: Endpoint<
  { readonly group: Digest; readonly from: number; readonly limit?: number | undefined },
  Uint8Array
> = {
  method: "GET",
  route: "/.smalti/epochs",
  url: ({ group, from, limit }) => `/.smalti/epochs${query({ group, from, limit })}`,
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
  /** Writers that have all data of earlier epochs. Releases before 0.4.0 do not report this. */
  readonly transferred?: readonly PublicKey[];
  /** Risks of correlated failure, one sentence each. */
  readonly warnings: readonly string[];
}

function epochSchema() {
  const text = v.string();
  const count = field.natural();
  const digest = field.digest();
  const key = field.key();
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
    transferred: v.optional(keys),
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

/** Takes an administrator's request. Returns the keys and addresses with which a refounding can keep this writer, as CBOR. */
export const refoundingKeysEndpoint: Endpoint<NoParams, Uint8Array> = {
  method: "POST",
  isIdempotent: true,
  route: "/.smalti/v1/refounding/keys",
  url: () => "/.smalti/v1/refounding/keys",
  replyBytesMax: () => limits.messageBytesMax,
  parse: ok,
};

/** Takes a list of hops, which may be empty. Returns the newest `epoch` that the host then knows. Since 0.4.0. */
export const pushHopsEndpoint: Endpoint<NoParams, JsonObject> = {
  method: "POST",
  route: "/.smalti/v1/hops",
  url: () => "/.smalti/v1/hops",
  replyBytesMax: jsonBytesMax,
  parse: parseObject,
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
