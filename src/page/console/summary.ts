import { healthVerdict, isSymptomCode, kindOfSymptom } from "../../app/shared/health/index.ts";
import type { HostView, NetworkView } from "./view.ts";

/** The console's summary of the network, and what to do next. */
export interface Summary {
  readonly title: string;
  readonly text: string;
  readonly next?: string;
  /** A command that belongs to `next`. */
  readonly command?: string;
}

const words = ["no", "one", "two", "three", "four", "five", "six", "seven", "eight", "nine", "ten"];

/** Spells out a small number. */
export const numberWord = (n: number): string => words[n] ?? n.toLocaleString("en");

export function countText(n: number, singular: string, plural = `${singular}s`): string {
  return `${numberWord(n)} ${n === 1 ? singular : plural}`;
}

/** Joins names: `a, b and c`. */
export function joinNames(names: readonly string[], conjunction = "and"): string {
  if (names.length > 6)
    return `${names.slice(0, 5).join(", ")} ${conjunction} ${names.length - 5} others`;
  return names.length < 2
    ? names.join("")
    : `${names.slice(0, -1).join(", ")} ${conjunction} ${names.at(-1)}`;
}

/** Cuts each hash in a text to its first eight digits. */
export const shortenHashes = (text: string): string =>
  text.replace(/\b([0-9a-f]{8})[0-9a-f]{24,}\b/g, "$1…");

const capitalise = (text: string): string => text.charAt(0).toUpperCase() + text.slice(1);

/** How long ago something was, in the largest unit that fits. */
function agoText(ms: number): string {
  const units = [
    [86_400_000, "day"],
    [3_600_000, "hour"],
    [60_000, "minute"],
    [1000, "second"],
  ] as const;
  for (const [unit, name] of units) {
    const count = Math.floor(ms / unit);
    if (count > 0) return `${count} ${name}${count === 1 ? "" : "s"} ago`;
  }
  return "just now";
}

const namesOf = (hosts: readonly HostView[]): readonly string[] => hosts.map(({ name }) => name);

/** Summarises whether the hosts agree. The first matching case wins. */
export function summarise(view: NetworkView, nowMs: number): Summary {
  const { hosts, newest, isFork, trust } = view;
  const { quorum, faults } = trust.network;
  const writers = hosts.filter(({ isWriter }) => isWriter);
  const faultyHosts = hosts.filter(({ state }) => state === "wrong");
  if (!view.isDone)
    return {
      title: `Querying ${countText(hosts.length, "host")}…`,
      text: "Each tile fills in once that host's response is verified.",
    };
  if (hosts.every(({ state }) => state === "silent" || state === "open"))
    return {
      title: "This page cannot tell.",
      text: `None of ${countText(hosts.length, "host")} responded to this browser. They may still be working.`,
      next: "Check your connection and reload, or open this page on another mirror.",
    };
  if (isFork)
    return {
      title: "No. Stop relying on new files.",
      text: `The log has forked: there are two conflicting histories, each signed by ${quorum} of ${writers.length} writers. More than ${countText(faults.f, "writer")} must have signed both.`,
      next: "Save the evidence and contact the administrators.",
    };
  if (newest === undefined && !view.isEmpty)
    return {
      title: "This page cannot tell.",
      text: "No host returned a state that this page can verify.",
    };
  if (newest === undefined || newest.height === 0)
    return {
      title: "Nothing is published yet.",
      text: "The hosts that responded agree on that.",
      next: "To publish a directory:",
      command: "smalti publish DIR NAME",
      ...(healthVerdict(view.findings ?? []) === "failing" && describeHiddenFault(view)),
    };
  return {
    ...describeWriters(view, faultyHosts),
    ...describeConfirmation(view, nowMs),
    ...describeHiddenFault(view),
  };
}

/** A writer that serves the newest state may still be unable to order or store the next one. */
function describeHiddenFault({ hosts, newest, findings = [] }: NetworkView): Partial<Summary> {
  const looksWell = (name: string | undefined): boolean =>
    hosts.some((host) => host.isWriter && host.name === name && host.state === "right");
  const isHalted = findings.some(({ code }) => code === "publishing-halted");
  const isHidden = findings.some(
    ({ code, severity, host }) =>
      (severity === "problem" && !isHalted) ||
      (looksWell(host) &&
        (isSymptomCode(code)
          ? kindOfSymptom({ code, evidence: "" }).stopsVotes
          : code.startsWith("host-"))),
  );
  const state = newest?.height
    ? `Height ${newest.height} remains valid, and readers keep serving it.`
    : "Nothing is published yet.";
  const text = `${state} The findings below say what to do.`;
  if (isHalted)
    return { title: "Yes, but no updates can be published.", ...(isHidden && { text }) };
  if (healthVerdict(findings) !== "healthy" && hosts.every((host) => host.state === "right"))
    return { title: "Yes, but something needs attention.", text };
  return isHidden ? { text } : {};
}

/** Whether enough writers are working to accept updates, and what to do about the others. */
function describeWriters(
  { hosts, trust }: NetworkView,
  faultyHosts: readonly HostView[],
): Omit<Summary, "text"> {
  const { quorum } = trust.network;
  const writers = hosts.filter(({ isWriter }) => isWriter);
  const unavailable = writers.filter(({ state }) => state !== "right" && state !== "wrong");
  const faulty = writers.filter(({ state }) => state === "wrong");
  const healthy = writers.length - unavailable.length - faulty.length;
  const isOneEnough = healthy + faulty.length + 1 >= quorum && healthy + 1 >= quorum;
  const restart =
    unavailable.length === 0
      ? {}
      : { next: `Restart ${joinNames(namesOf(unavailable), isOneEnough ? "or" : "and")}.` };
  if (healthy + faulty.length < quorum)
    return { title: "Yes, but no updates can be published.", ...restart };
  if (healthy < quorum)
    return { title: `Yes, but publishing depends on ${joinNames(namesOf(faulty))}.`, ...restart };
  const replace =
    faulty.length === 0
      ? restart
      : {
          next: `Replace ${joinNames(namesOf(faulty))} with another host:`,
          command: `smalti member replace ${faulty[0]?.name} REQUEST`,
        };
  if (faultyHosts.length > 0)
    return { title: `Yes, although ${joinNames(namesOf(faultyHosts))} lied.`, ...replace };
  const others = hosts.filter(({ state }) => state !== "right");
  return others.length > 0
    ? { title: `Yes, but ${describeAbsent(others)}.`, ...restart }
    : { title: `Yes, all ${countText(hosts.length, "host")}.` };
}

/** Says why hosts did not confirm the newest state. None of these reasons is disagreement. */
function describeAbsent(hosts: readonly HostView[]): string {
  const phrases = [
    ["silent", "did not respond", "did not respond"],
    ["late", "is behind", "are behind"],
    ["open", "was not checked", "were not checked"],
  ] as const;
  return phrases
    .flatMap(([kind, singular, plural]) => {
      const names = namesOf(hosts.filter(({ state }) => state === kind));
      return names.length === 0
        ? []
        : `${joinNames(names)} ${names.length === 1 ? singular : plural}`;
    })
    .join(", and ");
}

/** Who confirmed the newest height, and how many more writers may fail. */
function describeConfirmation(
  { hosts, newest, trust }: NetworkView,
  nowMs: number,
): Pick<Summary, "text"> {
  const { quorum, faults } = trust.network;
  const writers = hosts.filter(({ isWriter }) => isWriter);
  const failed = writers.filter(({ state }) => state !== "right");
  const signers = (newest?.signers ?? []).map((name) => name.split("/").at(-1) ?? name);
  const signerText = signers.length > 6 ? `${signers.length} writers` : joinNames(signers);
  const ago = agoText(nowMs - (newest?.leaseS ?? 0) * 1000);
  const confirmation = `Height ${newest?.height}, confirmed ${ago} by ${signerText}.`;
  if (writers.length - failed.length < quorum)
    return {
      text: `${confirmation} It remains valid, and readers keep serving it. Publishing needs ${quorum} of ${writers.length} writers, and only ${writers.length - failed.length} can be confirmed to work.`,
    };
  const tolerated = faults.f + faults.c;
  const failureKind = faults.c === 0 ? "fail or lie" : "fail";
  const suffix = faults.c > 0 && faults.f === 0 ? ", and none may lie" : "";
  const tolerance = `${capitalise(numberWord(tolerated))} of the ${numberWord(writers.length)} writers may ${failureKind}`;
  if (failed.length === 0) return { text: `${confirmation} ${tolerance} without harm${suffix}.` };
  const remaining = tolerated - failed.length;
  const more =
    remaining > 0
      ? countText(remaining, "more failure is", "more failures are")
      : "no further failure is";
  if (failed.every(({ state }) => state !== "wrong"))
    return {
      text: `${confirmation} Publishing needs ${quorum} of ${writers.length} writers. Without ${joinNames(namesOf(failed))}, ${more} tolerated.`,
    };
  const verb = failed.length === 1 ? "counts" : "count";
  return {
    text: `${confirmation} ${tolerance}${suffix}. ${joinNames(namesOf(failed))} ${verb} as failed, so ${more} tolerated.`,
  };
}
