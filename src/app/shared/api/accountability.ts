// Opinions, evidence of misbehaviour, and audits.

import * as v from "valibot";
import {
  type Digest,
  isDigest,
  isPublicKey,
  limits,
  ok,
  type PublicKey,
} from "../../../core/base/index.ts";
import type { Endpoint, NoParams } from "./endpoint.ts";
import {
  bytesIn,
  field,
  jsonBytesMax,
  mapObject,
  type Parsed,
  parseReport,
  textIn,
} from "./parse.ts";

/** One host's opinion on another, with a human-readable reason. */
export interface OpinionRow {
  readonly by: string;
  readonly about: string;
  readonly opinion: string;
  readonly explained: string;
  /** The reason in one word: `punctual`, `no-link`, `no-block`, `silent`, `operator` or `convicted`. */
  readonly code: string;
  /** Rounds without a block. */
  readonly rounds: number;
  /** Since when, in POSIX milliseconds. 0 if the opinion never changed. */
  readonly sinceMs: number;
}

/** A host that evidence convicted. */
export interface ConvictionRow {
  readonly host: string;
  readonly key: PublicKey;
  readonly role: "writer" | "reader";
  readonly kind: string;
  /** Number of offences for which evidence was ordered. */
  readonly count: number;
  /** The last proof: `/.smalti/evidence/ID`. */
  readonly evidence: string;
  readonly tsMs: number;
  /** Reason of an administrator's pardon. Empty without one. */
  readonly pardon: string;
}

/** A writer that sent a false message about a threshold key. The first f of a key take no part in it. */
export interface OffenderRow {
  readonly host: string;
  readonly key: PublicKey;
  /** Name of the threshold key. */
  readonly thresholdKey: string;
  readonly evidence: string;
}

/** The opinions of hosts on one another. */
export interface OpinionsReport {
  readonly version: 1;
  readonly host: string;
  readonly network: string;
  /** The matrix is the same at every host that has executed this commit. */
  readonly commit: number;
  readonly writers: readonly string[];
  /** The ordered opinions. The row is the writer that holds the opinion, and the column is its subject. */
  readonly matrix: Readonly<Record<string, Readonly<Record<string, string>>>>;
  /** Reasons of all opinions in the matrix that are not "ok". */
  readonly reasons: readonly OpinionRow[];
  /** Current opinions of this host. They may not be ordered yet. */
  readonly own: readonly OpinionRow[];
  /** The same, signed with this host's key: canonical statements, base64. */
  readonly signed: readonly string[];
  readonly convicted: readonly ConvictionRow[];
  /** The offenders of this epoch. Hosts before 0.4.0 do not send this. */
  readonly keyOffenders?: readonly OffenderRow[];
  /** Writers that the next change of membership removes. */
  readonly leaving: readonly string[];
}

const opinionRowsSchema = () =>
  v.array(v.object({ about: v.string(), opinion: v.string(), explained: v.string() }));

const convictionsSchema = () => v.array(v.object({ host: v.string(), evidence: v.string() }));

const offendersSchema = () =>
  v.optional(
    v.array(v.object({ host: v.string(), thresholdKey: v.string(), evidence: v.string() })),
  );

const opinionsSchema = () =>
  v.object({
    writers: field.texts(),
    matrix: v.object({}),
    reasons: opinionRowsSchema(),
    own: opinionRowsSchema(),
    convicted: convictionsSchema(),
    keyOffenders: offendersSchema(),
    leaving: field.texts(),
  });

/** Returns the ordered opinions with their reasons, this host's current ones, and the convicted hosts. */
export const opinionsEndpoint: Endpoint<NoParams, OpinionsReport> = {
  method: "GET",
  route: "/.smalti/opinions.json",
  url: () => "/.smalti/opinions.json",
  replyBytesMax: jsonBytesMax,
  parse: (body) => parseReport(body, opinionsSchema(), "a report of opinions"),
};

/** Only the convicted hosts, and the offenders of threshold keys. */
export const convictionsEndpoint: Endpoint<
  NoParams,
  Pick<OpinionsReport, "convicted" | "keyOffenders">
> = {
  ...opinionsEndpoint,
  parse: (body) =>
    parseReport(
      body,
      v.object({ convicted: convictionsSchema(), keyOffenders: offendersSchema() }),
      "a report of opinions",
    ),
};

/** Only the reasons of the ordered opinions; none if they are malformed. */
export const opinionReasonsEndpoint: Endpoint<NoParams, Parsed<typeof opinionRowsSchema>> = {
  ...opinionsEndpoint,
  parse: (body) =>
    mapObject(body, ({ reasons }) => (v.is(opinionRowsSchema(), reasons) ? reasons : [])),
};

/** An entry in the list of proofs of misbehaviour. */
export interface EvidenceRow {
  readonly id: string;
  readonly kind: string;
  readonly host: string;
  readonly key: PublicKey;
  readonly detail: string;
  readonly bytes: number;
  /** Whether the proof is ordered, or so far known only to this host. */
  readonly state: "ordered" | "found";
}

const evidenceListSchema = () => v.object({ evidence: v.array(v.object({ id: v.string() })) });

/** Returns the list of the proofs of misbehaviour that the host knows. */
export const evidenceListEndpoint: Endpoint<
  NoParams,
  { readonly evidence: readonly EvidenceRow[] }
> = {
  method: "GET",
  route: "/.smalti/evidence",
  url: () => "/.smalti/evidence",
  replyBytesMax: jsonBytesMax,
  parse: (body) => parseReport(body, evidenceListSchema(), "a list of evidence"),
};

/** Returns one proof of misbehaviour, as CBOR. Anybody can verify it. */
export const evidenceEndpoint: Endpoint<{ readonly id: string }, Uint8Array> = {
  method: "GET",
  route: "/.smalti/evidence/:id",
  url: ({ id }) => `/.smalti/evidence/${encodeURIComponent(id)}`,
  replyBytesMax: () => limits.evidenceBytesMax,
  parse: ok,
};

/** Takes a proof of misbehaviour. Returns its `id`, and in `detail` what it proves. */
export const submitEvidenceEndpoint: Endpoint<
  NoParams,
  Readonly<Record<"id" | "detail", string | undefined>>
> = {
  method: "POST",
  route: "/.smalti/v1/evidence",
  url: () => "/.smalti/v1/evidence",
  replyBytesMax: jsonBytesMax,
  parse: (body) =>
    mapObject(body, ({ id, detail }) => ({ id: textIn(id), detail: textIn(detail) })),
};

/** Takes an administrator's signed pardon of a convicted host. Returns its `id`. */
export const pardonEndpoint: Endpoint<NoParams, { readonly id: string | undefined }> = {
  method: "POST",
  route: "/.smalti/v1/pardons",
  url: () => "/.smalti/v1/pardons",
  replyBytesMax: jsonBytesMax,
  parse: (body) => mapObject(body, ({ id }) => ({ id: textIn(id) })),
};

/** Challenges a host to prove that it stores some content. */
export interface PossessionChallenge {
  readonly nonce: Digest;
  /** First byte, and the one after the last. Without it, the challenge covers the whole content. */
  readonly part?: readonly [start: number, end: number] | undefined;
  /** Where the file is, tree first. */
  readonly at?: { readonly height: number; readonly path: string } | undefined;
}

/** A host's response to a {@link PossessionChallenge}. A field that is missing or invalid is `undefined`. */
export interface PossessionReply {
  readonly key: PublicKey | undefined;
  readonly answer: Digest | undefined;
  readonly signature: Uint8Array | undefined;
}

function challengeQuery({ nonce, part, at }: PossessionChallenge): URLSearchParams {
  const fields = new URLSearchParams({ nonce });
  if (part !== undefined) fields.set("bytes", part.join("-"));
  if (at !== undefined) fields.set("at", `${at.height}/${at.path}`);
  return fields;
}

/**
 * Returns the hash of the nonce and the content as `answer`, with the host's `key` and, for a whole blob, its
 * `signature` in base64.
 */
export const possessionEndpoint: Endpoint<
  PossessionChallenge & { readonly digest: Digest },
  PossessionReply
> = {
  method: "GET",
  route: "/.smalti/v1/possession/:digest",
  url: (params) => `/.smalti/v1/possession/${params.digest}?${challengeQuery(params)}`,
  replyBytesMax: jsonBytesMax,
  parse: (body) =>
    mapObject(body, ({ key, answer, signature }) => ({
      key: isPublicKey(key) ? key : undefined,
      answer: isDigest(answer) ? answer : undefined,
      signature: bytesIn(signature),
    })),
};

/** Returns the signed audit report of the writer with this node key, as CBOR. */
export const auditReportEndpoint: Endpoint<{ readonly writer: PublicKey }, Uint8Array> = {
  method: "GET",
  route: "/.smalti/v1/audits/:writer",
  url: ({ writer }) => `/.smalti/v1/audits/${writer}`,
  replyBytesMax: () => limits.auditReportBytesMax,
  parse: ok,
};
