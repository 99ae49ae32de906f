import * as v from "valibot";
import { limits } from "../../../core/base/index.ts";
import type { Symptom } from "./catalogue.ts";

/** What a host adds to its status on request. */
export interface HostHealth {
  /** Its clock, POSIX milliseconds. */
  readonly nowMs: number;
  readonly symptoms: readonly Symptom[];
  /** The writers whose HTTP port it could not reach at its last probe. */
  readonly unreachable: readonly string[];
  /** The port of `[http] listen`, on which an observer may bypass its proxy. */
  readonly port?: number;
  readonly usesSendfile?: boolean;
  /** `[http] external`. */
  readonly external?: string | undefined;
}

/** A host whose home is on this machine. */
export interface LocalHost {
  readonly home: string;
  /** Whether the command runs in that home, and not above it. */
  readonly isOwn: boolean;
  /** `undefined` if this user cannot read it. */
  readonly nodeKey: string | undefined;
  /** `[http] external`, and the URL that bypasses a proxy. */
  readonly publicUrl: string | undefined;
  readonly ownUrl: string;
  /** Examines its process and its files, to say why it does not respond there. */
  readonly explainSilence: () => Promise<{ readonly why: string; readonly next: string }>;
}

/** A host's text ends up in a report, beside commands, and must not add lines to it. */
export const oneLine = (text: string, length: number): string =>
  text.slice(0, length).replace(/[\p{C}\p{Zl}\p{Zp}]/gu, " ");

function reportSchema() {
  const line = (length: number) =>
    v.pipe(
      v.string(),
      v.transform((text) => oneLine(text, length)),
    );
  const names = v.pipe(v.array(v.string()), v.maxLength(limits.committeeWritersMax));
  const natural = v.pipe(v.number(), v.safeInteger(), v.minValue(0));
  return v.object({
    moniker: line(64),
    nodeKey: v.string(),
    group: v.string(),
    version: line(32),
    epoch: v.optional(natural, 0),
    height: natural,
    peers: names,
    isOverdue: v.optional(v.boolean()),
    isSigning: v.optional(v.boolean()),
    opening: v.optional(v.string()),
    opinions: v.optional(v.record(v.string(), v.string())),
    protocol: v.optional(v.object({ version: natural, supported: natural })),
    /** Releases before 0.4.0 have none. */
    health: v.optional(
      v.object({
        nowMs: natural,
        symptoms: v.pipe(
          v.array(v.object({ code: line(40), evidence: line(400) })),
          v.maxLength(32),
        ),
        unreachable: names,
        port: v.optional(v.pipe(natural, v.maxValue(65_535))),
        usesSendfile: v.optional(v.boolean()),
        external: v.optional(line(400)),
      }),
    ),
  });
}

/** The fields of a host's status that its health is judged by. */
export type SelfReport = v.InferOutput<ReturnType<typeof reportSchema>>;

/** A host, and what it responded. */
export interface HostObservation {
  readonly url: string;
  /** `undefined` without a valid response. */
  readonly report: SelfReport | undefined;
  /** When that arrived, by the observer's clock. */
  readonly atMs: number;
  /** Why there is none. */
  readonly failure?: string;
  /** Whether it responded only to a second request, with a longer timeout. */
  readonly isLate?: boolean;
}

/** Reads an untrusted status that has just arrived. */
export function observation(url: string, json: unknown, atMs: number): HostObservation {
  const parsed = v.safeParse(reportSchema(), json, { abortEarly: true });
  return parsed.success
    ? { url, atMs, report: parsed.output }
    : { url, atMs, report: undefined, failure: "the response is not a host status" };
}

/** A host of this network that has responded. */
export interface SeenHost extends HostObservation {
  readonly name: string;
  readonly report: SelfReport;
  readonly symptoms: readonly Symptom[];
}
