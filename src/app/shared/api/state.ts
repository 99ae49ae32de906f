// The state of a host, its transparency log, and proofs.

import * as v from "valibot";
import {
  type Digest,
  encodePath,
  isDigest,
  isPublicKey,
  limits,
  ok,
  type PublicKey,
  protocolVersions,
} from "../../../core/base/index.ts";
import type { FaultBudget } from "../../../core/consensus/index.ts";
import type { Policy } from "../../../core/mirror/index.ts";
import { type JsonObject, objectsIn } from "../http/index.ts";
import { type Endpoint, type NoParams, query, type Route } from "./endpoint.ts";
import {
  field,
  jsonBytesMax,
  mapObject,
  naturalIn,
  type Parsed,
  parseFields,
  parseObject,
  parseReport,
  parseText,
  textIn,
} from "./parse.ts";

/** Returns the text of the genesis file. */
export const genesisEndpoint: Endpoint<NoParams, string> = {
  method: "GET",
  route: "/.smalti/genesis.json",
  url: () => "/.smalti/genesis.json",
  replyBytesMax: () => limits.syncBytesMax,
  parse: parseText,
};

/** Status of a host, the same on the public and on the admin port. */
export interface HostStatus {
  readonly moniker: string;
  readonly role: "writer" | "reader";
  readonly nodeKey: string;
  readonly group: string;
  readonly epoch: number;
  /** Newest certified height whose content is all stored on this host. */
  readonly height: number;
  /** Whether it has executed a later height, or is still replaying its log. Releases before 0.4.0 do not report this. */
  readonly isBehind?: boolean;
  /** Whether the next height was published more than half a minute ago. Also new in 0.4.0. */
  readonly isOverdue?: boolean;
  /** Root of the certified log, base64. */
  readonly root: string;
  readonly logSize: number;
  /** Size of the newest checkpoint that awaits cosignatures, or `logSize`. Releases before 0.4.0 do not report this. */
  readonly dueSize?: number;
  readonly stateDigest: string;
  readonly commit: number;
  readonly messages: number;
  readonly pendingUpdates: number;
  readonly round: number | undefined;
  /** Current view of an algorithm with a primary, which is writer `view mod n`. */
  readonly view: number | undefined;
  readonly peers: readonly string[];
  readonly isSigning: boolean | undefined;
  /** Digest of the hop that opened its epoch; `undefined` in the first one. */
  readonly opening?: string | undefined;
  /** A writer's opinions on the others by name: its row of the matrix. Convicted hosts are `corrupt`. */
  readonly opinions: Readonly<Record<string, string>> | undefined;
  /** Why a writer does not sign, or what a reader waits for. */
  readonly note: string | undefined;
  /** Set while the host lacks disk space. Releases before 0.4.0 do not report this. */
  readonly isDiskFull?: boolean;
  /** Set while a writer cannot serve registers after a loss, or after its committee has changed. Since 0.4.0. */
  readonly lacksRegisters?: boolean;
  /** Set while the host has waited for half a minute for a change list that it needs. Also new in 0.4.0. */
  readonly lacksChangeList?: boolean;
  readonly upstream: string | undefined;
  readonly version: string;
  /** What the committee of the epoch tolerates: of `n` writers, `f` may be Byzantine, and `c` more may crash. */
  readonly faults?: FaultBudget;
  /** Releases before 0.3.0 report none: they support version 1 only. */
  readonly protocol?: ProtocolStatus;
}

/** The protocol versions of a network and of one host. */
export interface ProtocolStatus {
  /** The version of the current epoch. */
  readonly version: number;
  /** The newest version that the host's release can execute. */
  readonly supported: number;
  /** The version of the next epoch, if an upgrade is planned. */
  readonly planned?: number | undefined;
  /** The changes that one publisher can make in a commit. Releases up to 0.4.0 report none, and allow a million. */
  readonly commitChanges?: number | undefined;
}

/** The identity and progress in a {@link HostStatus}. A field that is missing or invalid is `undefined`. */
export type StatusSummary = {
  readonly [Name in
    | "moniker"
    | "group"
    | "epoch"
    | "height"
    | "logSize"
    | "dueSize"
    | "isBehind"
    | "isDiskFull"
    | "lacksRegisters"
    | "lacksChangeList"
    | "isSigning"]: HostStatus[Name] | undefined;
} & { readonly nodeKey: PublicKey | undefined };

/** Returns the host's {@link HostStatus}. Clients get a summary, and no field is required. */
export const statusEndpoint: Endpoint<NoParams, StatusSummary> = {
  method: "GET",
  route: "/.smalti/status.json",
  url: () => "/.smalti/status.json",
  replyBytesMax: jsonBytesMax,
  parse: (body) =>
    mapObject(
      body,
      ({
        moniker,
        nodeKey,
        group,
        epoch,
        height,
        logSize,
        dueSize,
        isBehind,
        isDiskFull,
        lacksRegisters,
        lacksChangeList,
        isSigning,
      }) => ({
        moniker: textIn(moniker),
        nodeKey: isPublicKey(nodeKey) ? nodeKey : undefined,
        group: textIn(group),
        epoch: naturalIn(epoch),
        height: naturalIn(height),
        logSize: naturalIn(logSize),
        dueSize: naturalIn(dueSize),
        isBehind: isBehind === true,
        isDiskFull: isDiskFull === true,
        lacksRegisters: lacksRegisters === true,
        lacksChangeList: lacksChangeList === true,
        isSigning: typeof isSigning === "boolean" ? isSigning : undefined,
      }),
    ),
};

const statusSchema = () =>
  v.object({
    moniker: v.string(),
    role: v.string(),
    stateDigest: v.string(),
    peers: field.texts(),
    height: v.number(),
    commit: v.number(),
    note: v.optional(v.string()),
  });

/** The whole status, for `smalti status`. */
export const statusReportEndpoint: Endpoint<NoParams, HostStatus> = {
  ...statusEndpoint,
  parse: (body) => parseReport(body, statusSchema(), "a host status"),
};

function releaseSchema() {
  const shortText = v.pipe(v.string(), v.maxLength(128));
  return v.object({
    moniker: shortText,
    nodeKey: field.key(),
    version: shortText,
    protocol: v.optional(v.unknown()),
  });
}

/** The identity and the release in a status, for upgrades. */
export const statusReleaseEndpoint: Endpoint<NoParams, Parsed<typeof releaseSchema>> = {
  ...statusEndpoint,
  parse: (body) => parseFields(body, releaseSchema(), "a host status"),
};

/** Builds the schema of a {@link ProtocolStatus}. */
export const protocolSchema = () =>
  v.object({
    version: field.natural(),
    supported: field.natural(),
    planned: v.optional(field.natural()),
    commitChanges: v.optional(field.natural()),
  });

/** Reads the protocol versions in a host's status. Releases before 0.3.0 report none. */
export function readProtocolStatus({ protocol }: { readonly protocol?: unknown }): ProtocolStatus {
  const { oldest } = protocolVersions;
  return v.is(protocolSchema(), protocol) ? protocol : { version: oldest, supported: oldest };
}

/** Proves that the state of a height is in a certified transparency log, as JSON. Binary fields are base64. */
export interface HeadProof {
  readonly height: number;
  /** Canonical state body: height, trees, policy, configuration. */
  readonly body: string;
  readonly tsMs: number;
  readonly leafIndex: number;
  readonly leaf: string;
  readonly proof: readonly string[];
  readonly checkpoint: string;
}

/** The proof of a state, with the key of the host that sends it, and the hosts that it knows to be convicted. */
export interface HeadReply extends HeadProof {
  readonly host: PublicKey;
  readonly convicted: readonly { readonly key: PublicKey; readonly evidence: Digest }[];
}

/** Returns a {@link HeadReply} for the newest complete state, or for that of a height. Check it with `verifyHead`. */
export const headEndpoint: Endpoint<{ readonly height?: number | undefined }, JsonObject> = {
  method: "GET",
  route: "/.smalti/head",
  url: ({ height }) => `/.smalti/head${query({ height })}`,
  replyBytesMax: jsonBytesMax,
  parse: parseObject,
};

/** Returns the newest certified checkpoint, as a signed note. */
export const checkpointEndpoint: Endpoint<NoParams, string> = {
  method: "GET",
  route: "/.smalti/checkpoint",
  url: () => "/.smalti/checkpoint",
  replyBytesMax: () => limits.noteBytesMax,
  parse: parseText,
};

/** Returns the certified checkpoint of a log of `size` leaves, as a signed note. */
export const pastCheckpointEndpoint: Endpoint<{ readonly size: number }, string> = {
  method: "GET",
  route: "/.smalti/checkpoint/:size",
  url: ({ size }) => `/.smalti/checkpoint/${size}`,
  replyBytesMax: () => limits.noteBytesMax,
  parse: parseText,
};

/** Returns up to 256 hashes of the log (C2SP tlog-tiles). `path` is `LEVEL/INDEX[.p/WIDTH]`. */
export const tileEndpoint: Endpoint<{ readonly path: string }, Uint8Array> = {
  method: "GET",
  route: "/.smalti/tile/*",
  url: ({ path }) => `/.smalti/tile/${encodePath(path)}`,
  replyBytesMax: () => 256 * 32,
  parse: ok,
};

/** Returns up to 256 leaves of the log, each after its length in two bytes. `path` is `entries/INDEX[.p/WIDTH]`. */
export const entryBundleEndpoint: typeof tileEndpoint = {
  ...tileEndpoint,
  replyBytesMax: () => 256 * (2 + 65_535),
};

/** Returns the newest checkpoint that the log's own key signed, for standard transparency-log tools. */
export const logCheckpointRoute: Route<NoParams> = {
  method: "GET",
  route: "/.smalti/log/checkpoint",
  url: () => "/.smalti/log/checkpoint",
};

/** Returns the same tiles as {@link tileEndpoint}, beside {@link logCheckpointRoute}. */
export const logTileRoute: Route<{ readonly path: string }> = {
  method: "GET",
  route: "/.smalti/log/tile/*",
  url: ({ path }) => `/.smalti/log/tile/${encodePath(path)}`,
};

/** Returns the proof of the entry at `TREE/path`, or of its absence, as text for `readPathProof`. */
export const proofEndpoint: Endpoint<
  { readonly height: number; readonly path: string },
  Uint8Array
> = {
  method: "GET",
  route: "/.smalti/proof/:height/*",
  url: ({ height, path }) => `/.smalti/proof/${height}/${encodePath(path)}`,
  replyBytesMax: () => limits.proofBytesMax,
  parse: ok,
};

/**
 * Returns the proof that the log of `from` leaves is a prefix of that of `to` leaves (default: the newest), as text for
 * `readConsistency`.
 */
export const consistencyEndpoint: Endpoint<
  { readonly from: number; readonly to?: number | undefined },
  Uint8Array
> = {
  method: "GET",
  route: "/.smalti/consistency/:from",
  url: ({ from, to }) => `/.smalti/consistency/${from}${query({ to })}`,
  replyBytesMax: () => limits.proofBytesMax,
  parse: ok,
};

/** A height, and the update that made it. `tree` is empty for a change of the policy. */
export interface HeightRow {
  readonly height: number;
  readonly tsMs: number;
  readonly tree: string;
  readonly update: string;
  readonly changesBytes: number;
}

/** A page of the history, newest first. There may be more heights below `next`. */
export interface HeightsPage {
  readonly heights: readonly HeightRow[];
  readonly next?: number;
}

interface HeightsQuery {
  readonly limit: number;
  readonly tree?: string | undefined;
  readonly below?: number | undefined;
}

const heightsSchema = () =>
  v.object({
    heights: v.array(
      v.object({ height: v.number(), tsMs: v.number(), tree: v.string(), update: v.string() }),
    ),
  });

/** Returns a page of the history of one tree or of all, without proof. */
export const heightsEndpoint: Endpoint<HeightsQuery, HeightsPage> = {
  method: "GET",
  route: "/.smalti/v1/heights",
  url: ({ limit, tree, below }) => `/.smalti/v1/heights${query({ limit, tree, below })}`,
  replyBytesMax: jsonBytesMax,
  parse: (body) => parseReport(body, heightsSchema(), "a list of heights"),
};

const heightUpdatesSchema = () =>
  v.object({ heights: v.array(v.object({ height: v.number(), update: v.string() })) });

/** Only the heights of a page, and their updates. */
export const heightUpdatesEndpoint: Endpoint<HeightsQuery, Parsed<typeof heightUpdatesSchema>> = {
  ...heightsEndpoint,
  parse: (body) => parseFields(body, heightUpdatesSchema(), "a list of heights"),
};

/** Only the update of the first height of a page, if there is one. */
export const newestUpdateEndpoint: Endpoint<HeightsQuery, Digest | undefined> = {
  ...heightsEndpoint,
  parse: (body) =>
    mapObject(body, ({ heights }) => {
      const id = objectsIn(heights, 1)[0]?.["update"];
      return isDigest(id) ? id : undefined;
    }),
};

/** Returns `{ height }`: the newest height at a time in POSIX milliseconds, without proof. */
export const heightAtEndpoint: Endpoint<{ readonly tsMs: number }, number | undefined> = {
  method: "GET",
  route: "/.smalti/v1/height-at",
  url: ({ tsMs }) => `/.smalti/v1/height-at?ms=${Math.floor(tsMs)}`,
  replyBytesMax: jsonBytesMax,
  parse: (body) => mapObject(body, ({ height }) => naturalIn(height)),
};

function policySchema() {
  const count = field.natural();
  const key = field.key();
  const approval = v.pipe(
    v.object({ needs: count, of: v.array(key) }),
    v.check(({ needs, of }) => needs <= of.length),
  );
  const publisher = v.object({
    key,
    name: v.string(),
    trees: field.texts(),
    perHour: v.optional(count),
    untilMs: v.optional(count),
    approval: v.optional(approval),
  });
  return v.object({ version: count, administrators: v.array(key), publishers: v.array(publisher) });
}

/** Returns the administrators and the publishers. A certified state contains the digest of this policy. */
export const policyEndpoint: Endpoint<NoParams, Policy> = {
  method: "GET",
  route: "/.smalti/v1/policy",
  url: () => "/.smalti/v1/policy",
  replyBytesMax: jsonBytesMax,
  parse: (body) => parseFields(body, policySchema(), "a policy"),
};

const publishersSchema = () =>
  v.object({
    publishers: v.array(v.object({ key: v.string(), name: v.string(), trees: field.texts() })),
  });

/** The policy as the server sent it, for `smalti publisher ls`. */
export const policyReportEndpoint: Endpoint<NoParams, Policy> = {
  ...policyEndpoint,
  parse: (body) => parseReport(body, publishersSchema(), "a policy"),
};

/** A path, `TREE/path`, that holds or held a file. */
export interface FileLocation {
  readonly path: string;
  readonly size: number;
  /** First and last height at which the path had this content. `until` is null if it still has it. */
  readonly from: number;
  readonly until: number | null;
}

/** A file of the newest height. */
export interface NamedFile {
  readonly path: string;
  readonly size: number;
  readonly sha256: Digest;
}

/** Where files with some content are or were, which files have some name now, and any small file. */
export interface FileLocations {
  readonly places: readonly FileLocation[];
  readonly named: readonly NamedFile[];
  readonly small: NamedFile | null;
}

/** A path at which to look for a file, and the last height at which it was there, unless it still is. */
export interface LocationHint {
  readonly path: string;
  /** The height at which it got there. */
  readonly from: number | undefined;
  readonly until: number | undefined;
}

/** Hints of each kind that a client takes from one server. */
const hintsMax = 10;

function hintsIn(rows: unknown): readonly LocationHint[] {
  return objectsIn(rows, hintsMax).flatMap(({ path, from, until }) =>
    typeof path === "string" ? [{ path, from: naturalIn(from), until: naturalIn(until) }] : [],
  );
}

/** Returns {@link FileLocations}. They are hints without proof; clients skip invalid ones. */
export const fileLocationsEndpoint: Endpoint<
  { readonly sha256: Digest; readonly name: string },
  Readonly<Record<"places" | "named", readonly LocationHint[]>>
> = {
  method: "GET",
  route: "/.smalti/v1/places",
  url: ({ sha256, name }) => `/.smalti/v1/places${query({ sha256, name })}`,
  replyBytesMax: jsonBytesMax,
  parse: (body) =>
    mapObject(body, ({ places, named }) => ({ places: hintsIn(places), named: hintsIn(named) })),
};

/** Returns the console: a page that queries all hosts, and verifies their responses in the browser. */
export const consoleRoute: Route<NoParams> = {
  method: "GET",
  route: "/.smalti/console.html",
  url: () => "/.smalti/console.html",
};

/** Returns the state of this host and of those that it knows, as a page for people. */
export const statusPageRoute: Route<NoParams> = {
  method: "GET",
  route: "/.smalti/status.html",
  url: () => "/.smalti/status.html",
};

/** Returns a trace file like those of Debian's mirrors. `host` is the host's own moniker. */
export const traceRoute: Route<{ readonly host: string }> = {
  method: "GET",
  route: "/.smalti/trace/:host",
  url: ({ host }) => `/.smalti/trace/${encodeURIComponent(host)}`,
};

/** The record of a server whose response failed verification. */
export interface DishonestServerRow {
  readonly server: string;
  readonly code: string;
  readonly detail: string;
  readonly times: number;
  /** When it last happened, POSIX milliseconds. */
  readonly lastMs: number;
  /** Whether another server accepted evidence that convicts it. */
  readonly isProven: boolean;
}

/** Status of the verifying proxy. */
export interface LightStatus {
  readonly group: string;
  readonly height: number;
  /** When a quorum last confirmed that height, POSIX seconds. */
  readonly leaseS: number;
  readonly servers: readonly { readonly url: string; readonly isAvoided: boolean }[];
  readonly liars: readonly DishonestServerRow[];
  /** Only with `--cache`. `hits`, `misses` and `merged` count requests since the start. */
  readonly cache?:
    | (Readonly<Record<"files" | "bytes" | "bytesMax" | "hits" | "misses" | "merged", number>> & {
        /** The code of the last failed write, unless one has succeeded since. */
        readonly problem: string | undefined;
      })
    | undefined;
  /** Why there is no newer state. */
  readonly problem: string | undefined;
}

/** Returns the {@link LightStatus}. Only `smalti light` serves it. */
export const lightStatusRoute: Route<NoParams> = {
  method: "GET",
  route: "/.smalti/light.json",
  url: () => "/.smalti/light.json",
};
