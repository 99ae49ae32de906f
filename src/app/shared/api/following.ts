// Following the order, and finding other hosts.

import * as v from "valibot";
import { type Digest, limits, ok, type PublicKey } from "../../../core/base/index.ts";
import type { JsonObject } from "../http/index.ts";
import { type Endpoint, type NoParams, query, type Route } from "./endpoint.ts";
import {
  field,
  jsonBytesMax,
  type Parsed,
  parseFields,
  parseObject,
  parseReport,
} from "./parse.ts";

/** Progress of a follower. */
export interface FollowerPosition {
  readonly commit: number;
  /** Leaves of the follower's newest certified checkpoint, and when a quorum last confirmed it, in POSIX seconds. */
  readonly size: number;
  readonly leaseS: number;
  /** Group that it follows. `undefined` stands for the group of this host. */
  readonly group: Digest | undefined;
  /** Epoch that it follows, and the newest one that it knows. `undefined` stands for the epoch of this host. */
  readonly epoch: number | undefined;
  readonly known: number | undefined;
  /** Whether the follower only wants to know this host's progress, once that is ahead of its own. */
  readonly isLazy?: boolean;
  /** The response should end once it has this many bytes. `undefined` leaves that to this host. */
  readonly bytesMax?: number | undefined;
  /** The client that the work for this follower is charged to. */
  readonly client: string;
}

/** The group and epoch that a follower follows, and the newest epoch that it knows. */
export interface FollowedEpoch {
  readonly group: Digest;
  readonly epoch: number;
  readonly known: number;
}

/** The query of {@link commitsEndpoint}. `lease` and `wait` are seconds; `by` is the name of a follower with a slot. */
interface CommitsQuery extends Partial<FollowedEpoch> {
  readonly after: number;
  readonly size?: number;
  readonly lease?: number;
  readonly wait?: number;
  /** Releases up to 0.4.0 ignore it. */
  readonly bytes?: number;
  readonly tell?: "headers" | "progress" | undefined;
  readonly by?: string | undefined;
}

/**
 * Long poll. Returns the certified commits after `after`, and a checkpoint above `size` or confirmed after `lease`, as
 * CBOR. With `tell`, it returns only the headers of their blocks, or only the host's progress.
 */
export const commitsEndpoint: Endpoint<CommitsQuery, Uint8Array> = {
  method: "GET",
  route: "/.smalti/v1/commits",
  url: (params) => `/.smalti/v1/commits${query({ ...params })}`,
  replyBytesMax: () => limits.frameBytesMax,
  parse: ok,
};

/** Returns `{ skips, checkpoint }`: what execution skipped, from a leaf of the log on. Check it with `verifySkips`. */
export const skipsEndpoint: Endpoint<{ readonly from: number }, JsonObject> = {
  method: "GET",
  route: "/.smalti/v1/skips",
  url: ({ from }) => `/.smalti/v1/skips?from=${from}`,
  replyBytesMax: jsonBytesMax,
  parse: parseObject,
};

/** Takes a gossip message. Returns one with the host's progress and the mirrors that it knows, as CBOR. */
export const exchangeEndpoint: Endpoint<NoParams, Uint8Array> = {
  method: "POST",
  route: "/.smalti/v1/exchange",
  url: () => "/.smalti/v1/exchange",
  replyBytesMax: () => 65_536,
  parse: ok,
};

/** The neighbours of a host, as it sees them. */
export interface NeighbourReport {
  /** Base URL under which others reach it. Null if they cannot. */
  readonly url: string | null;
  /** The other writers of its epoch. Every host knows them, whether it follows them or not. */
  readonly writers: readonly string[];
  /** Hosts that it follows. The first one sends it all new commits; the others only announce them. */
  readonly follows: readonly string[];
  /** Number of its followers, and of its follower slots. */
  readonly followers: number;
  readonly places: number;
  readonly neighbours: readonly {
    readonly url: string;
    readonly key: PublicKey;
    /** Newest height that it served at the time `saidS`. */
    readonly height: number;
    readonly saidS: number;
    /** Whether it responded at that URL. */
    readonly isMet: boolean;
    readonly labels: Readonly<Partial<Record<string, string>>>;
  }[];
}

const neighboursSchema = () =>
  v.object({
    writers: field.texts(),
    follows: field.texts(),
    neighbours: v.array(v.object({ url: v.string() })),
    followers: v.number(),
    places: v.number(),
  });

/** Returns the hosts that this one knows and follows. */
export const neighboursEndpoint: Endpoint<NoParams, NeighbourReport> = {
  method: "GET",
  route: "/.smalti/neighbours.json",
  url: () => "/.smalti/neighbours.json",
  replyBytesMax: jsonBytesMax,
  parse: (body) => parseReport(body, neighboursSchema(), "a report of neighbours"),
};

/** Streams the server-sent events `height`, `epoch` and `conviction`, from the height after `after` on. */
export const eventsRoute: Route<{ readonly after?: number }> = {
  method: "GET",
  route: "/.smalti/v1/events",
  url: ({ after }) => `/.smalti/v1/events${query({ after })}`,
};

/** A host that serves this network. */
export interface MirrorRow {
  readonly url: string;
  readonly role: "writer" | "reader";
  readonly name: string | undefined;
  readonly key: PublicKey | undefined;
  /** Height that it claims to serve. `undefined` if this host did not ask, or got no response. */
  readonly height: number | undefined;
  /** How many heights it was behind this host when it reported that height. */
  readonly behind?: number | undefined;
  /** The newest checkpoint that it sent to this host, which anybody can verify. */
  readonly checkpoint?: string | undefined;
  /** Why it should not be used; `undefined` for those in `mirrors.txt`. */
  readonly problem: string | undefined;
}

/** A plain web server that the operator listed, as of its last audit. */
export interface StaticMirrorRow extends Pick<MirrorRow, "url" | "height" | "behind" | "problem"> {
  /** The trees that it claims to have. */
  readonly trees: readonly string[];
}

/** The writers and the configured mirrors, and the other hosts that this one has met. */
export interface MirrorsReport {
  readonly mirrors: readonly MirrorRow[];
  readonly static: readonly StaticMirrorRow[];
  readonly known: NeighbourReport["neighbours"];
}

const mirrorsSchema = () => v.object({ mirrors: v.array(v.object({ url: v.string() })) });

/** Returns a {@link MirrorsReport}. Clients get the URLs of its `mirrors`. */
export const mirrorsEndpoint: Endpoint<NoParams, Parsed<typeof mirrorsSchema>> = {
  method: "GET",
  route: "/.smalti/mirrors.json",
  url: () => "/.smalti/mirrors.json",
  replyBytesMax: jsonBytesMax,
  parse: (body) => parseFields(body, mirrorsSchema(), "a list of mirrors"),
};

/** Returns the URLs of the mirrors without a known problem, one per line, as apt reads them. */
export const mirrorListRoute: Route<NoParams> = {
  method: "GET",
  route: "/.smalti/mirrors.txt",
  url: () => "/.smalti/mirrors.txt",
};
