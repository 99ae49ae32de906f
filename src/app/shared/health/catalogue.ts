import { curesOfAddress } from "./unreachable.ts";

/**
 * - `problem`: publishing is impossible, downloads fail, or data is at risk.
 * - `warning`: something is broken, and the network tolerates it.
 * - `unknown`: something could not be probed.
 * - `note`: worth knowing; it does not change the verdict.
 */
export type Severity = "problem" | "warning" | "unknown" | "note";

/**
 * - `verified`: observed directly, or proven by signatures.
 * - `confirmed`: reported by more writers than may be faulty.
 * - `reported`: a host's own word.
 */
export type Basis = "verified" | "confirmed" | "reported";

/** One fact about the health of a network. */
export interface HealthFinding {
  readonly code: FindingCode;
  readonly severity: Severity;
  readonly basis: Basis;
  /** Absent if it concerns the whole network. */
  readonly host?: string | undefined;
  /** The evidence. */
  readonly why: string;
  /** The command or setting that cures it. */
  readonly next: string;
}

interface SymptomKind {
  readonly cure: string;
  /** Better cures for the system's errors that the evidence names. */
  readonly curesByError?: readonly (readonly [RegExp, string])[];
  /** Whether a writer with it does not count towards a quorum. */
  readonly stopsVotes?: true;
  /** Whether it fails `/readyz`. */
  readonly isUnready?: true;
  /** Default: `warning`. No host can fail a check by its own word. */
  readonly severity?: Exclude<Severity, "problem">;
}

const out = { stopsVotes: true, isUnready: true } as const;
const addSpace =
  'on that host, add space, or delete other files on that disk; to drop old versions, which are all kept by default, set [retain] heights = "1" or another number, restart the host, and run: smalti gc';
const addInodes =
  "on that host, delete files on that file system (see: df -i), or move data/ to one with more inodes";
const republish =
  "if no other host has the files, first supply a directory with copies of them: smalti blobs seed DIR";
/** What to do about files that a host cannot read. */
export const lostContentCure: string = `on that host, run: smalti fsck --repair; ${republish}`;
/** What to do about a process without file descriptors. */
export const descriptorCure: string =
  "on that host, raise the limit of open files to 65536 (systemd: LimitNOFILE; a shell: ulimit -n), and restart it";
const writeCures = [
  [/EROFS/, "on that host, repair that file system if it has errors, and remount it read-write"],
  [/EDQUOT|-122/, "on that host, raise the disk quota of its user"],
  [/EFBIG/, "on that host, raise the limit on the size of files (ulimit -f), and restart it"],
  [/EIO|ESTALE/, "on that host, check the disk or the network mount (see: dmesg), and restart it"],
  [/E[MN]FILE/, descriptorCure],
] as const;
const backUp =
  "back up config/ of that host, or its whole home if it is the only writer; then record that there: touch config/backed-up";

/** What a host can report about itself. The cure is never the host's own text. */
const symptomKinds = {
  "disk-full": { stopsVotes: true, cure: addSpace },
  "inodes-full": { stopsVotes: true, cure: addInodes },
  "descriptors-exhausted": { stopsVotes: true, cure: descriptorCure },
  "volume-gone": {
    stopsVotes: true,
    cure: `on that host, mount that volume again, and restart the host; if its files were deleted instead, stop what deletes them, create an empty file .volume in that directory, restart the host, and run: smalti fsck --repair; ${republish}`,
  },
  "store-incomplete": {
    stopsVotes: true,
    cure: "on that host, mount or restore what is gone, and restart it; if it is the only writer, first copy its trees: smalti get TREE",
    curesByError: [
      [
        /KEY_UNSAFE/,
        "on that host, make its user the owner of config/keys, and run: chmod 600 config/keys/*",
      ],
    ],
  },
  "store-unwritable": {
    stopsVotes: true,
    cure: "on that host, give its user write access to all of data/, or repair or remount that volume",
    curesByError: writeCures,
  },
  "keys-unwritable": {
    cure: "on that host, give its user write access to config/keys, or remount it",
  },
  "keys-unerased": {
    cure: "on that host, make its user the owner of all files in config/keys; its log has the cause",
  },
  "snapshot-missing": {
    cure: "remove the cause that the log of that host names; then run: smalti epoch end",
  },
  "disk-low": { cure: addSpace, curesByError: [[/inodes/, addInodes]] },
  "descriptors-low": { cure: descriptorCure },
  "change-list-missing": {
    stopsVotes: true,
    cure: "if no other host has it, restore data/blobs/packs on that host",
  },
  "content-damaged": {
    cure: lostContentCure,
  },
  "bucket-failing": {
    cure: "on that host, correct [blobs] s3, its credentials or their rights; for the cause, run: smalti blobs show",
  },
  "registers-missing": {
    cure: "mount or restore data and data/registers on that host; if the committee has just changed, start the removed writers",
  },
  "not-signing": {
    ...out,
    cure: "start the other writers, and wait; if it lasts, replace that one: smalti member replace NAME REQUEST",
  },
  "too-few-links": {
    ...out,
    cure: "start the other writers, and open the port of [net] listen between all of them",
  },
  "ordering-stalled": {
    ...out,
    cure: "cure the findings of the other writers; if there are none, restart that one",
  },
  overloaded: { isUnready: true, cure: "wait, or send fewer messages to that writer" },
  "catching-up": { ...out, cure: "wait for it: smalti status --wait" },
  "upgrade-required": { ...out, cure: "install a newer release on that host, and restart it" },
  "decision-needed": {
    stopsVotes: true,
    cure: "the operators must choose a side; see: smalti split show, or after a refounding: smalti epoch resume --help",
  },
  "no-source": {
    ...out,
    cure: "start the sources of that host; otherwise list a reachable host in its [sync] from and restart it, or open the firewall to its sources",
    curesByError: curesOfAddress,
  },
  "source-invalid": { cure: "on that host, remove that source from [sync] from" },
  "state-stale": {
    cure: "if the writers are healthy, correct the clock of that host, or list a current host in its [sync] from",
  },
  "time-ahead": {
    cure: "synchronise the clock of that host; if it is right, run this, with the true time: smalti epoch reset-time TIME",
  },
  "clock-jumped": {
    stopsVotes: true,
    cure: "correct the clock of that host; if its new time is the right one, restart the host",
  },
  "witness-failing": {
    cure: "start the witness, or correct its clock, or its line in the file of [log_witnesses] policy",
  },
  "signatures-unchecked": { severity: "unknown", cure: "check again in two minutes" },
  "backup-outdated": { cure: backUp },
  "backup-unknown": { severity: "note", cure: backUp },
} as const satisfies Record<string, SymptomKind>;

/** What is concluded from several reports, or from the replicated state. */
const conclusionKinds = {
  "publishing-halted": ["problem", "confirmed"],
  "height-unserved": ["problem", "confirmed"],
  "heights-lost": ["problem", "verified"],
  "history-forked": ["problem", "verified"],
  "state-unproven": ["problem", "verified"],
  "checkpoint-uncertified": ["problem", "confirmed"],
  "content-at-risk": ["problem", "confirmed"],
  "registers-unavailable": ["problem", "confirmed"],
  "secret-unusable": ["problem", "confirmed"],
  "key-formats-clash": ["problem", "verified"],
  "signatures-missing": ["problem", "confirmed"],
  "update-stuck": ["problem", "confirmed"],
  "writer-offence": ["problem", "confirmed"],
  "execution-skipped": ["problem", "verified"],
  "downloads-fail": ["problem", "verified"],
  "index-refused": ["problem", "verified"],
  "network-time-ahead": ["problem", "verified"],
  "url-faulty": ["warning", "verified"],
  "index-doubtful": ["warning", "verified"],
  "mirror-behind": ["warning", "verified"],
  "upload-refused": ["warning", "verified"],
  "host-slow": ["warning", "verified"],
  "serve-failing": ["warning", "verified"],
  "import-failing": ["warning", "verified"],
  "grant-expired": ["warning", "verified"],
  "key-unusable": ["warning", "verified"],
  "no-spare-writer": ["warning", "reported"],
  "host-unreachable": ["warning", "verified"],
  "host-mismatch": ["warning", "verified"],
  "response-invalid": ["warning", "verified"],
  "writer-convicted": ["warning", "confirmed"],
  "link-down": ["warning", "reported"],
  "http-blocked": ["warning", "reported"],
  "upload-stalled": ["warning", "verified"],
  "clock-wrong": ["warning", "reported"],
  "update-slow": ["warning", "confirmed"],
  "host-behind": ["warning", "reported"],
  "releases-differ": ["warning", "reported"],
  "protocol-old": ["warning", "confirmed"],
  "not-probed": ["unknown", "verified"],
  "lag-unknown": ["unknown", "verified"],
  "index-unverified": ["unknown", "verified"],
  "index-unusual": ["note", "verified"],
  "indices-sampled": ["note", "verified"],
  "mirror-copying": ["note", "verified"],
  "grant-ending": ["note", "verified"],
  "key-absent": ["note", "verified"],
  "algorithm-old": ["note", "verified"],
  "secret-doubtful": ["note", "confirmed"],
  "execution-skipped-earlier": ["note", "verified"],
} as const satisfies Record<string, readonly [Severity, Basis]>;

/** The code of something that a host reports about itself. */
export type SymptomCode = keyof typeof symptomKinds;
/** The code of something that an observer concludes. */
export type ConclusionCode = keyof typeof conclusionKinds;
/** A stable code (`docs/reference/findings.md`). */
export type FindingCode = SymptomCode | ConclusionCode;

/** Something that a host reports about itself. */
export interface Symptom {
  readonly code: SymptomCode;
  readonly evidence: string;
}

/** Whether this release knows a symptom. */
export const isSymptomCode = (code: string): code is SymptomCode =>
  Object.hasOwn(symptomKinds, code);
/** Whether this release knows a conclusion. */
export const isConclusionCode = (code: string): code is ConclusionCode =>
  Object.hasOwn(conclusionKinds, code);
/** Returns what a symptom implies. */
export const kindOfSymptom = ({ code }: Symptom): SymptomKind => symptomKinds[code];

/** Turns a host's report into a finding. */
export function symptomFinding(host: string, symptom: Symptom): HealthFinding {
  const { severity = "warning", cure, curesByError } = kindOfSymptom(symptom);
  const next = curesByError?.find(([error]) => error.test(symptom.evidence))?.[1] ?? cure;
  return {
    code: symptom.code,
    severity,
    basis: "reported",
    host,
    why: `${host}: ${symptom.evidence}`,
    next,
  };
}

/** Creates a finding that no single host has reported. */
export function conclusion(
  code: ConclusionCode,
  why: string,
  next: string,
  host?: string,
): HealthFinding {
  const [severity, basis] = conclusionKinds[code];
  return { code, severity, basis, host, why, next };
}

/** The worst severity among the findings, in a word. */
export type HealthVerdict = "failing" | "degraded" | "unknown" | "healthy";

const verdicts = {
  problem: "failing",
  warning: "degraded",
  unknown: "unknown",
  note: "healthy",
} as const;
const rankOf = ({ severity }: HealthFinding): number => Object.keys(verdicts).indexOf(severity);

/** Commands whose effect a quorum must order. */
const orderedCommand =
  /smalti (member (?!plan|ls)|epoch (end|upgrade|switch|reset-time)|publish |publisher (?!ls)|key (?!ls|show)|embargo (?!ls)|opinion appeal)/;

/** Keeps the steps of a cure up to the first one that needs a quorum. */
function withoutQuorum(finding: HealthFinding): HealthFinding {
  const steps = finding.next.split("; ");
  const first = steps.findIndex((step) => orderedCommand.test(step) && !step.includes(" --from "));
  if (first < 0) return finding;
  const possible = steps.slice(0, first).filter((step) => !/^(if|once) /.test(step));
  return { ...finding, next: [...possible, "restore the quorum, and check again"].join("; ") };
}

/** Sorts findings, the worst first. Every report passes here, so none recommends a command that cannot succeed. */
export function bySeverity(findings: readonly HealthFinding[]): readonly HealthFinding[] {
  const isHalted = findings.some(({ code }) => code === "publishing-halted");
  return (isHalted ? findings.map(withoutQuorum) : [...findings]).sort(
    (a, b) => rankOf(a) - rankOf(b),
  );
}

/** Returns the verdict on a set of findings. */
export const healthVerdict = (findings: readonly HealthFinding[]): HealthVerdict =>
  verdicts[bySeverity(findings)[0]?.severity ?? "note"];

const basisTexts = {
  verified: "verified",
  confirmed: "holds if at most f writers lie",
  reported: "a host's own word",
} as const;

/** Returns the code of a finding, and how far it can be trusted. */
export const findingLabel = ({ code, basis }: HealthFinding): string =>
  `${code}, ${basisTexts[basis]}`;
