// Publishing: uploading an update to a writer, and following it to its outcome.

import * as v from "valibot";
import { type Digest, isDigest, limits, type PublicKey } from "../../../core/base/index.ts";
import type { OutcomeCode } from "../../../core/mirror/index.ts";
import { isNatural, type JsonObject, objectsIn } from "../http/index.ts";
import { type Endpoint, type NoParams, query, type Route } from "./endpoint.ts";
import {
  field,
  jsonBytesMax,
  mapObject,
  naturalIn,
  type Parsed,
  parseFields,
  parseObject,
  textIn,
} from "./parse.ts";
import type { HeadProof } from "./state.ts";

const updatePath = (id: string): string => `/.smalti/v1/updates/${encodeURIComponent(id)}`;

/** With this header of an update or a notice, a client says that it keeps the indices of repositories right. */
export const repositoryChecks = { "smalti-checks": "1" } as const;

/**
 * Takes a signed update, and starts or resumes its upload. Returns its `id`, the `state` of the upload, such as
 * `needs-changes` or `ordered`, and the name of the `writer`, which earlier releases omit.
 */
export const openUpdateEndpoint: Endpoint<
  NoParams,
  Readonly<Record<"state" | "writer", string | undefined>>
> = {
  method: "POST",
  isIdempotent: true,
  route: "/.smalti/v1/updates",
  url: () => "/.smalti/v1/updates",
  headers: repositoryChecks,
  replyBytesMax: jsonBytesMax,
  parse: (body) =>
    mapObject(body, ({ state, writer }) => ({ state: textIn(state), writer: textIn(writer) })),
};

/** Takes the change list of an open update. Returns `{ blobs }`: how many blobs it names. */
export const uploadChangesEndpoint: Endpoint<{ readonly id: string }, JsonObject> = {
  method: "PUT",
  route: "/.smalti/v1/updates/:id/changes",
  url: ({ id }) => `${updatePath(id)}/changes`,
  requestType: "application/vnd.smalti.stream",
  replyBytesMax: jsonBytesMax,
  parse: parseObject,
};

/** Returns `{ missing }`: the next blobs of an update that the writer lacks. Clients skip invalid rows. */
export const missingBlobsEndpoint: Endpoint<
  { readonly id: string },
  readonly { readonly digest: Digest; readonly size: number }[]
> = {
  method: "GET",
  route: "/.smalti/v1/updates/:id/missing",
  url: ({ id }) => `${updatePath(id)}/missing`,
  replyBytesMax: jsonBytesMax,
  parse: (body) =>
    mapObject(body, ({ missing }) =>
      objectsIn(missing, limits.bulkDigestsMax).flatMap(({ digest, size }) =>
        isDigest(digest) && isNatural(size) ? [{ digest, size }] : [],
      ),
    ),
};

/** Takes small blobs as bulk items. Returns `{ stored }`: their number. */
export const uploadBlobsEndpoint: Endpoint<{ readonly id: string }, JsonObject> = {
  method: "POST",
  isIdempotent: true,
  route: "/.smalti/v1/updates/:id/blobs",
  url: ({ id }) => `${updatePath(id)}/blobs`,
  requestType: "application/vnd.smalti.stream",
  replyBytesMax: jsonBytesMax,
  parse: parseObject,
};

/** Returns `{ offset }`: how many bytes of a large blob the writer has received. */
export const uploadOffsetEndpoint: Endpoint<
  { readonly id: string; readonly digest: Digest },
  number | undefined
> = {
  method: "GET",
  route: "/.smalti/v1/updates/:id/blobs/:digest",
  url: ({ id, digest }) => `${updatePath(id)}/blobs/${digest}`,
  replyBytesMax: jsonBytesMax,
  parse: (body) => mapObject(body, ({ offset }) => naturalIn(offset)),
};

/** Where the body of an upload belongs: at an offset, or between the first and last bytes or the `copies` of the blob `base`. */
export type UploadPosition =
  | { readonly offset: number }
  | { readonly base: Digest; readonly prefix: number; readonly suffix: number }
  | { readonly base: Digest; readonly prefix: 0; readonly suffix: 0; readonly copies: string };

/** Takes bytes of a large blob. Returns `{ complete }`. */
export const uploadLargeRoute: Route<{
  readonly id: string;
  readonly digest: Digest;
  readonly position: UploadPosition;
}> = {
  method: "PUT",
  route: "/.smalti/v1/updates/:id/blobs/:digest",
  url: ({ id, digest, position }) => `${updatePath(id)}/blobs/${digest}${query(position)}`,
  requestType: "application/vnd.smalti.stream",
};

/** Submits an update whose content is complete to consensus. Returns its `state`. */
export const submitUpdateEndpoint: Endpoint<{ readonly id: string }, JsonObject> = {
  method: "POST",
  isIdempotent: true,
  route: "/.smalti/v1/updates/:id/submit",
  url: ({ id }) => `${updatePath(id)}/submit`,
  replyBytesMax: jsonBytesMax,
  parse: parseObject,
};

/** Takes a signed request to fetch a large blob from the writer that receives the upload. Returns `{ complete }`. */
export const earlyFetchEndpoint: Endpoint<NoParams, boolean> = {
  method: "POST",
  isIdempotent: true,
  route: "/.smalti/v1/fetches",
  url: () => "/.smalti/v1/fetches",
  replyBytesMax: jsonBytesMax,
  parse: (body) => mapObject(body, ({ complete }) => complete === true),
};

/** What a witness reports of an update. */
export interface WitnessReport {
  readonly state: "looking" | "seen" | "refused" | "not-asked";
  readonly detail: string;
}

/** Progress of an update that is accepted and not finished. */
export interface PendingReport {
  /**
   * Writers whose ordered availability vote says that they store the whole update, and saw it at its source if it has
   * one.
   */
  readonly heldBy: readonly string[];
  readonly witness?: WitnessReport;
  /** Number of publishers that must still sign the update. */
  readonly missingApprovals: number;
}

/**
 * The outcome of an update with its proof: the publisher's record, its leaf, the inclusion of that leaf in a checkpoint
 * that a quorum cosigned, and the resulting state if the update was published. The genesis alone is enough to verify
 * it.
 */
export interface UpdateReceipt {
  readonly version: 1;
  readonly id: Digest;
  readonly outcome: OutcomeCode;
  readonly height: number;
  readonly conflicts: readonly string[];
  /** The record as its publisher signed it, base64. */
  readonly record: string;
  readonly leafIndex: number;
  readonly leaf: string;
  readonly proof: readonly string[];
  readonly checkpoint: string;
  readonly state: HeadProof | undefined;
  /** The keys that signed an update which needed several, and the proof of the leaf before `leafIndex`. */
  readonly builders?: {
    readonly keys: readonly PublicKey[];
    readonly leaf: string;
    readonly proof: readonly string[];
  };
}

/** How far an update is. `finished` means that it has an outcome, and `settled` that the outcome is certified. */
export type UpdateStatus =
  | {
      readonly state: "unknown" | "pending" | "finished";
      readonly id: Digest;
      readonly outcome?: OutcomeCode;
      /** Why an administrators' change was refused, if this host remembers it. It has no proof. */
      readonly cause?: string | undefined;
      /** Only while the update is pending. */
      readonly heldBy?: readonly string[];
      readonly witness?: WitnessReport;
    }
  | {
      readonly state: "settled";
      readonly id: Digest;
      readonly receipt: UpdateReceipt;
      readonly cause?: string | undefined;
    };

/** An {@link UpdateStatus} as a client receives it. Check `receipt` with `verifyReceipt`. */
interface ClaimedStatus {
  readonly state: string | undefined;
  readonly outcome: unknown;
  readonly cause: string | undefined;
  readonly receipt: unknown;
  readonly missingApprovals: number;
}

/** Returns the {@link UpdateStatus} of an update or a change. Waits up to `waitS` seconds for its receipt. */
export const updateStatusEndpoint: Endpoint<
  { readonly id: string; readonly waitS?: number },
  ClaimedStatus
> = {
  method: "GET",
  route: "/.smalti/v1/updates/:id",
  url: ({ id, waitS }) => `${updatePath(id)}${query({ wait: waitS })}`,
  replyBytesMax: jsonBytesMax,
  parse: (body) =>
    mapObject(body, ({ state, outcome, cause, receipt, missingApprovals }) => ({
      cause: textIn(cause),
      state: textIn(state),
      outcome,
      receipt,
      missingApprovals: typeof missingApprovals === "number" ? missingApprovals : 0,
    })),
};

function witnessSchema() {
  const state = v.picklist(["looking", "seen", "refused", "not-asked"]);
  return v.variant("state", [
    v.object({ state: v.picklist(["finished", "settled"]) }),
    v.object({
      state: v.literal("pending"),
      witness: v.optional(v.object({ state, detail: v.string() })),
    }),
  ]);
}

/** Only whether an update is pending, and what the writer saw at its source. An unknown update is MALFORMED. */
export const updateWitnessEndpoint: Endpoint<
  { readonly id: string },
  Parsed<typeof witnessSchema>
> = {
  ...updateStatusEndpoint,
  parse: (body) => parseFields(body, witnessSchema(), "the status of a known update"),
};

/** The first blob of an update that a writer is still fetching. */
export interface MissingBlob {
  /** `undefined` if the writer lacks the change list itself. */
  readonly path: string | undefined;
  readonly digest: Digest;
}

/** An update that is accepted and neither published nor refused, and what it waits for. */
export interface WaitingUpdate {
  readonly id: Digest;
  readonly tree: string;
  readonly publisher: PublicKey;
  /** Order time at which it was accepted, POSIX milliseconds. */
  readonly acceptedMs: number;
  /** Writers that have ordered `held` for it. */
  readonly heldBy: readonly string[];
  /** How many more publishers must sign it. */
  readonly missingApprovals: number;
  /** What this writer is still fetching. */
  readonly lacks?: MissingBlob;
  /**
   * False if this writer did not compare it with its store, because it is too large or too many updates are pending.
   */
  readonly isCompared: boolean;
  /** What this writer found when it checked the source of the import. */
  readonly witness?: WitnessReport;
  /** Present while the writers have yet to sign its files: until when it waits for that, and why they cannot sign. */
  readonly unsigned?: { readonly untilMs?: number; readonly problem?: string };
  /** The embargo that released it. Such an update never expires, and waits while its publisher lacks the grant. */
  readonly embargo?: Digest;
  /** The tree, or `TREE/path`, that the publisher of a released update may not write at present. */
  readonly forbidden?: string;
  /** The `TREE/path` of a file that this writer withholds, so that it does not vote. */
  readonly takenDown?: string;
}

/**
 * All pending updates. The replicated facts are those after one batch, so they
 * are the same on every host and never mix different moments. `lacks` and `witness` are local to this host.
 */
export interface WaitingReport {
  readonly commit: number;
  /** How many writers must hold an update. */
  readonly needed: number;
  readonly updates: readonly WaitingUpdate[];
  readonly unsignedFiles: readonly UnsignedReport[];
}

/** A published file whose signature a writer could not make or renew. `path` is empty if it cannot name one. */
export interface UnsignedReport {
  readonly tree: string;
  readonly path: string;
  readonly reason: string;
}

const waitingUpdateSchema = () =>
  v.object({
    id: v.string(),
    tree: v.string(),
    publisher: v.string(),
    acceptedMs: v.number(),
    heldBy: field.texts(),
    missingApprovals: v.number(),
    lacks: v.optional(v.object({ path: v.optional(v.string()), digest: v.string() })),
    isCompared: v.boolean(),
    witness: v.optional(v.object({ state: v.string(), detail: v.string() })),
    unsigned: v.optional(
      v.object({ untilMs: v.optional(v.number()), problem: v.optional(v.string()) }),
    ),
    embargo: v.optional(v.string()),
    forbidden: v.optional(v.string()),
    takenDown: v.optional(v.string()),
  });

/** A {@link WaitingUpdate} as a client receives it. */
export type ClaimedWaitingUpdate = Parsed<typeof waitingUpdateSchema>;

/**
 * Returns a {@link WaitingReport}: the updates that are accepted but not yet published, which writers hold them, and
 * what each one waits for.
 */
export const waitingEndpoint: Endpoint<
  NoParams,
  {
    readonly updates: readonly ClaimedWaitingUpdate[];
    readonly unsignedFiles?: readonly UnsignedReport[] | undefined;
  }
> = {
  method: "GET",
  route: "/.smalti/v1/waiting",
  url: () => "/.smalti/v1/waiting",
  replyBytesMax: jsonBytesMax,
  parse: (body) =>
    parseFields(
      body,
      v.object({
        updates: v.array(waitingUpdateSchema()),
        unsignedFiles: v.optional(
          v.array(v.object({ tree: v.string(), path: v.string(), reason: v.string() })),
        ),
      }),
      "a list of waiting updates",
    ),
};

/** One step of an update, at an order time in POSIX milliseconds. */
export interface TimelineStep {
  readonly what: "accepted" | "held";
  /** The writer through which it was accepted, or that held it then. */
  readonly by: string;
  readonly atMs: number;
}

/** The timeline of an update, from its acceptance to its outcome. */
export interface Timeline {
  readonly steps: readonly TimelineStep[];
  readonly doneMs: number;
  /** The last writer that it waited for; `undefined` if it waited for something else, such as a signature. */
  readonly endedBy?: string | undefined;
  /** The batch that contains the update, and its index among the payloads that are not empty. */
  readonly in: { readonly commit: number; readonly payload: number };
}

function timelineSchema() {
  // Later times cannot be formatted as a date.
  const time = v.pipe(field.natural(), v.maxValue(8.64e15));
  return v.object({
    steps: v.array(
      v.object({ what: v.picklist(["accepted", "held"]), by: v.string(), atMs: time }),
    ),
    doneMs: time,
    endedBy: v.optional(v.string()),
    in: v.object({ commit: field.natural(), payload: field.natural() }),
  });
}

/** Returns the steps that a finished update took through consensus. */
export const timelineEndpoint: Endpoint<{ readonly id: string }, Timeline> = {
  method: "GET",
  route: "/.smalti/v1/updates/:id/way",
  url: ({ id }) => `${updatePath(id)}/way`,
  replyBytesMax: jsonBytesMax,
  parse: (body) => parseFields(body, timelineSchema(), "the timeline of an update"),
};

/** An update that waits for other publishers' signatures. */
export interface UnapprovedRow {
  readonly id: Digest;
  readonly publisher: PublicKey;
  readonly tree: string;
  readonly changes: { readonly digest: Digest; readonly bytes: number };
  /** The update as its publisher signed it, base64. All of the above follows from it. */
  readonly record: string;
  readonly approvedBy: readonly PublicKey[];
  readonly missingApprovals: number;
}

const pendingSchema = () =>
  v.object({
    pending: v.array(
      v.object({ record: v.string(), approvedBy: field.texts(), missingApprovals: v.number() }),
    ),
  });

/** Returns `{ pending }`: an {@link UnapprovedRow} for each update that needs other publishers' signatures. */
export const pendingEndpoint: Endpoint<NoParams, Parsed<typeof pendingSchema>> = {
  method: "GET",
  route: "/.smalti/v1/pending",
  url: () => "/.smalti/v1/pending",
  replyBytesMax: jsonBytesMax,
  parse: (body) => parseFields(body, pendingSchema(), "a list of updates"),
};

/** Only the updates of one tree. Earlier releases return all. */
export const pendingInTreeEndpoint: Endpoint<
  { readonly tree: string },
  Parsed<typeof pendingSchema>
> = {
  ...pendingEndpoint,
  replyBytesMax: jsonBytesMax,
  url: ({ tree }) => `/.smalti/v1/pending${query({ tree })}`,
};

/** Takes a publisher's signature of a pending update. Returns `{ update }`: the id of that update. */
export const approveEndpoint: Endpoint<NoParams, JsonObject> = {
  method: "POST",
  route: "/.smalti/v1/approvals",
  url: () => "/.smalti/v1/approvals",
  replyBytesMax: jsonBytesMax,
  parse: parseObject,
};

/** Takes an administrator's signed change of a publisher's rights. Returns its `id`. */
export const changePolicyEndpoint: Endpoint<NoParams, JsonObject> = {
  method: "POST",
  isIdempotent: true,
  route: "/.smalti/v1/policy",
  url: () => "/.smalti/v1/policy",
  replyBytesMax: jsonBytesMax,
  parse: parseObject,
};

/** Returns `{ id }` if the newest embargoed release of a tree was refused. The receipt of that update proves it. */
export const refusedReleaseEndpoint: Endpoint<{ readonly tree: string }, Digest | undefined> = {
  method: "GET",
  route: "/.smalti/v1/refused-release",
  url: ({ tree }) => `/.smalti/v1/refused-release${query({ tree })}`,
  replyBytesMax: jsonBytesMax,
  parse: (body) => mapObject(body, ({ id }) => (isDigest(id) ? id : undefined)),
};
