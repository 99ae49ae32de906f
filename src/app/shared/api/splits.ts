// Splits of a network into two groups.

import * as v from "valibot";
import type { Digest } from "../../../core/base/index.ts";
import type { GroupRow } from "../../../core/split/index.ts";
import { type JsonObject, objectsIn } from "../http/index.ts";
import type { Endpoint, NoParams } from "./endpoint.ts";
import {
  bytesIn,
  field,
  jsonBytesMax,
  mapObject,
  type Parsed,
  parseFields,
  parseObject,
} from "./parse.ts";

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
  const text = v.string();
  const texts = field.texts();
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
