import { type Trust, verifyCertified } from "../../core/proof/index.ts";
import { type HostProbe, newestHead, shortUrl } from "./host-probe.ts";
import { askJson, type Json, rowsIn, textIn } from "./request.ts";
import { joinNames, shortenHashes } from "./summary.ts";
import type { HostView } from "./view.ts";

/** The number of unresponsive hosts whose checkpoints are verified. */
const contactsMax = 8;

type Assessment = Pick<HostView, "state" | "label" | "reason" | "proof">;

/** Derives the state of a host from its responses. */
export function assessHost(
  probe: HostProbe,
  { isDone, hosts }: { readonly isDone: boolean; readonly hosts: readonly HostProbe[] },
): HostView {
  const { url, isWriter } = probe;
  const assessment =
    assessMisbehaviour(probe) ??
    assessMissingState(probe, isDone) ??
    assessLag(probe, hosts, isDone);
  return {
    name: displayName(probe, hosts),
    url,
    isWriter,
    ...assessment,
    reason: shortenHashes(assessment.reason),
  };
}

function assessMisbehaviour({ proof, alteredPath, fault }: HostProbe): Assessment | undefined {
  if (proof !== undefined)
    return { state: "wrong", label: "lied", reason: `${proof.detail}.`, proof };
  if (alteredPath !== undefined)
    return {
      state: "wrong",
      label: "lied",
      reason: `sent this page an altered copy of ${alteredPath}.`,
    };
  return fault === undefined
    ? undefined
    : {
        state: "wrong",
        label: "unverified",
        reason: `returned a state that failed verification: ${fault}.`,
      };
}

/** Why nothing is known of a host's newest state. */
function assessMissingState(
  { status, lacks, isQueried }: HostProbe,
  isDone: boolean,
): Assessment | undefined {
  if (status === undefined)
    return isDone && isQueried === true
      ? { state: "silent", label: "no response", reason: "did not respond to this page." }
      : { state: "open", label: isDone ? "not queried" : "querying", reason: "" };
  if (lacks === "answer")
    return {
      state: "silent",
      label: "no state",
      reason: "responded, but did not return its current state.",
    };
  const reason = "is in an epoch that this page could not verify.";
  return lacks === "epoch" ? { state: "open", label: "not checked", reason } : undefined;
}

function assessLag(
  { head, status }: HostProbe,
  hosts: readonly HostProbe[],
  isDone: boolean,
): Assessment {
  const behind = (newestHead(hosts)?.height ?? 0) - (head?.height ?? 0);
  if (behind <= 0 || !isDone) return { state: "right", label: "agrees", reason: "" };
  const note = status && textIn(status, "note");
  const reason = `serves height ${head?.height ?? 0}.${note === undefined ? "" : ` It reports: ${note}.`}`;
  return { state: "late", label: `${behind} behind`, reason };
}

/** A reader chooses its name. If others have it as well, the address tells them apart. */
function displayName({ name, url, isWriter }: HostProbe, hosts: readonly HostProbe[]): string {
  const isShared = hosts.some((other) => other.url !== url && other.name === name);
  return isWriter || !isShared ? name : `${name} (${shortUrl(url)})`;
}

/** Host → the writers that report it as unresponsive, and since when. */
type Reasons = ReadonlyMap<string, readonly { readonly by: string; readonly sinceMs: number }[]>;

export async function fetchReasons(hosts: readonly HostProbe[]): Promise<Reasons> {
  const source = hosts.find(({ isWriter, status }) => isWriter && status !== undefined);
  const json = await askJson(`${source?.url}/.smalti/opinions.json`).catch((): Json => ({}));
  const reasons = new Map<string, { readonly by: string; readonly sinceMs: number }[]>();
  for (const row of [...rowsIn(json, "reasons"), ...rowsIn(json, "own")]) {
    const [by = "", about = "", opinion] = ["by", "about", "opinion"].map((f) => textIn(row, f));
    const sinceMs = typeof row["sinceMs"] === "number" ? Math.min(row["sinceMs"], Date.now()) : 0;
    if ((opinion !== "dead" && opinion !== "suspected") || !(sinceMs > 0)) continue;
    const known = reasons.get(about) ?? [];
    if (known.every((report) => report.by !== by)) reasons.set(about, [...known, { by, sinceMs }]);
  }
  return reasons;
}

/**
 * Returns the unresponsive hosts that sent a certified checkpoint to a writer in the last minute. For these, the cause
 * may be the network path from this browser.
 */
export async function fetchRecentContacts(
  hosts: readonly HostProbe[],
  trust: Trust,
): Promise<RecentContacts> {
  const source = hosts.find(({ isWriter, status }) => isWriter && status !== undefined);
  const json = await askJson(`${source?.url}/.smalti/mirrors.json`).catch((): Json => ({}));
  const notes = new Map(
    rowsIn(json, "mirrors").map((row) => [textIn(row, "url"), textIn(row, "checkpoint")]),
  );
  const silent = hosts.filter(({ status }) => status === undefined).slice(0, contactsMax);
  const contacts = silent.filter(({ url }) => verifyCertified(trust, notes.get(url) ?? "").ok);
  return { by: source?.name ?? "", urls: contacts.map(({ url }) => url) };
}

interface RecentContacts {
  readonly by: string;
  readonly urls: readonly string[];
}

/** Adds what the writers report about an unresponsive host. */
export function withReasons(host: HostView, reasons: Reasons, contacts: RecentContacts): HostView {
  const reports = reasons.get(host.name) ?? [];
  if (host.state !== "silent") return host;
  if (reports.length === 0)
    return contacts.urls.includes(host.url)
      ? {
          ...host,
          reason: `${host.reason} It sent ${contacts.by} a certified checkpoint within the last minute.`,
        }
      : host;
  const since = timeText(Math.min(...reports.map(({ sinceMs }) => sinceMs)));
  const names = joinNames(reports.map((report) => report.by));
  return {
    ...host,
    reason: `${host.reason} ${names} ${reports.length === 1 ? "reports" : "report"} that it has been unresponsive since ${since}.`,
  };
}

/** A time of today, or a date with a time. */
function timeText(ms: number): string {
  const text = new Date(ms).toISOString();
  const time = `${text.slice(11, 19)} UTC`;
  return Date.now() - ms < 43_200_000 ? time : `${text.slice(0, 10)}, ${time}`;
}
