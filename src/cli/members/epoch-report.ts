import * as v from "valibot";
import type { EpochReport } from "../../app/host/gateway/index.ts";
import { isDigest, isPublicKey } from "../../core/base/index.ts";

const text = v.string();
const count = v.pipe(v.number(), v.safeInteger(), v.minValue(0));
const digest = v.custom<string>((value) => typeof value === "string" && isDigest(value));
const key = v.custom<string>(isPublicKey);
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

/** The protocol versions in a status or an epoch report. */
export const protocolSchema = v.object({
  version: count,
  supported: count,
  planned: v.optional(count),
});

const schema = v.object({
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
  protocol: v.optional(protocolSchema),
  announced: keys,
  erased: keys,
  warnings: v.array(text),
});

/** Parses the epoch report of an untrusted server. Returns `undefined` if it is malformed. */
export function readEpochReport(json: unknown): EpochReport | undefined {
  const parsed = v.safeParse(schema, json);
  // The schema mirrors the type, and its checks are those of the branded fields.
  return parsed.success && isShallow(parsed.output)
    ? (parsed.output as unknown as EpochReport)
    : undefined;
}

/**
 * Whether a value is nested no deeper than a valid report. Reports are compared as JSON, and serialising recurses once
 * per level.
 */
function isShallow(value: unknown, levels = 16): boolean {
  if (typeof value !== "object" || value === null) return true;
  return levels > 0 && Object.values(value).every((child) => isShallow(child, levels - 1));
}

/** The administrators' decisions in a report. The other fields differ between hosts while the network is active. */
const decisionsKey = ({ configuration, planned, proposals }: EpochReport): string =>
  JSON.stringify([configuration, planned, proposals]);

/** A report without its author and time. Hosts agree on this while the network is idle. */
const contentKey = ({ host: _, nowMs: __, protocol, ...rest }: EpochReport): string =>
  JSON.stringify([rest, protocol?.version ?? 1, protocol?.planned]);

/**
 * Picks a report that is at least as new as that of an honest host, given that up to `f` reports may be false. Prefers
 * reports on which more than `f` hosts agree completely, then those on whose decisions they agree. If there are none,
 * because a decision is in progress or few hosts responded, picks among all.
 */
export function newestReport(reports: readonly EpochReport[], f: number): EpochReport | undefined {
  const newest = reports.toSorted(
    (a, b) => b.configuration.epoch - a.configuration.epoch || b.nowMs - a.nowMs,
  );
  const confirmedBy = (
    candidates: readonly EpochReport[],
    toKey: typeof decisionsKey,
  ): readonly EpochReport[] =>
    candidates.filter(
      (report) => candidates.filter((other) => toKey(other) === toKey(report)).length > f,
    );
  const agreeing = confirmedBy(newest, decisionsKey);
  return (
    confirmedBy(agreeing, contentKey)[f] ?? agreeing[f] ?? newest[Math.min(f, newest.length - 1)]
  );
}
