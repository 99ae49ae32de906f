import {
  fetchKeyRows,
  fetchPolicyKeys,
  patternJson,
  patternText,
} from "../../app/client/administration/index.ts";
import type { SecretFinding } from "../../app/client/health/index.ts";
import { embargoFindings, keyFindings, lostInSplit } from "../../app/client/health/index.ts";
import { noRule } from "../../core/mirror/index.ts";
import { type CommonOptions, selectServers } from "../lib/context.ts";
import { loadTrustToShow, sourcesOf } from "../lib/newest-trust.ts";
import { printJson, printLine, printTable } from "../lib/output.ts";
import { warnOfWholeKeys } from "./sole-holder.ts";

/** The problem states of a generated key and their labels, worst first. */
const states = [
  ["lost", "lost"],
  ["exposed", "may be exposed"],
  ["not-received", "resharing to the current writers"],
] as const;

function stateText(findings: readonly Pick<SecretFinding, "kind">[]): string {
  const worst = states.find(([state]) => findings.some(({ kind }) => kind === state));
  return worst?.[1] ?? "ready";
}

/** `smalti key ls`. Also names the embargoes that a complaint about a key may have exposed. */
export async function listKeys(options: CommonOptions): Promise<void> {
  const trust = await loadTrustToShow(options);
  const sources = { network: trust.network, servers: selectServers(options, trust) };
  const keys = await fetchPolicyKeys(sourcesOf(options, trust));
  const rows = await fetchKeyRows(sourcesOf(options, trust));
  const findings = [
    ...(await keyFindings(sources)),
    ...(await lostInSplit(keys, { ...sources, enough: 1 })),
  ];
  const embargoes = (await embargoFindings(sources)).filter(({ kind }) => kind === "exposed");
  const problemsFor = (name: string): readonly Omit<SecretFinding, "subject">[] =>
    findings.flatMap(({ subject, ...finding }) => (subject === name ? [finding] : []));
  const generated = keys.map(({ name, publicKey, patterns }) => {
    const epoch = rows.find((row) => row.publicKey === publicKey)?.epoch;
    const signs = patterns.filter((pattern) => pattern !== noRule);
    return { name, publicKey, signs, epoch, problems: problemsFor(name) };
  });
  const pending = rows.filter(({ publicKey }) => publicKey === undefined);
  if (options.output === "json")
    return printJson([
      ...generated.map((key) => ({ ...key, signs: key.signs.map(patternJson) })),
      ...pending.map((key) => ({ ...key, problems: problemsFor(key.name) })),
    ]);
  const table = [
    ...generated.flatMap(({ name, publicKey, signs, epoch, problems }) => {
      const [first = "", ...others] = signs.map(patternText);
      const isReceived = epoch === trust.network.epoch;
      const state = stateText(isReceived ? problems : [...problems, { kind: "not-received" }]);
      return [[name, first, state, publicKey], ...others.map((text) => ["", text, "", ""])];
    }),
    ...pending.map(({ name, waitsFor = [] }) => {
      const waits = waitsFor.length === 0 ? "" : `, waiting for ${waitsFor.join(", ")}`;
      return [name, "", `generating${waits}`, ""];
    }),
  ];
  if (table.length > 0) printTable(["name", "signs", "state", "public key"], table);
  else printLine("there are no threshold keys; create one with: smalti key create NAME");
  if (generated.length > 0) warnOfWholeKeys(trust.network);
  for (const { why, next } of [...findings, ...embargoes]) printLine(`\n${why}\n  ${next}`);
}
