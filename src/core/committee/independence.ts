import { assert } from "../base/index.ts";
import type { EpochConfiguration } from "./configuration.ts";
import { type LabelName, labelNames } from "./member.ts";

/** Hosts that may fail together because they share the value of a label. */
interface FailProneSet {
  readonly label: LabelName;
  readonly value: string;
  readonly names: readonly string[];
}

const labelDescriptions: Readonly<Record<LabelName, string>> = {
  operator: "operator",
  asn: "network (AS)",
  country: "country",
  os: "operating system",
};

/**
 * Lists why the committee's hosts may fail together, one sentence each. A fail-prone set of more than f writers breaks
 * the quorum system (`docs/spec/epochs.md`). Members without any label are named too, unless no member has one.
 */
export function independenceFaults({
  members,
  faults,
}: Pick<EpochConfiguration, "members" | "faults">): readonly string[] {
  const { n, f } = faults;
  assert(n > 3 * f, "fewer than a third of the writers may be Byzantine");
  const sets = labelNames.flatMap((label) => failProneSets(members, label));
  const broken = sets
    .filter(({ names }) => names.length > f && n > 1)
    .map(({ label, value, names }) => {
      const consequence = names.length >= n - f ? "it alone is a quorum" : `f is ${f}`;
      return `one ${labelDescriptions[label]} holds ${names.length} of ${n}: ${value} (${names.join(", ")}); ${consequence}`;
    });
  const unlabelled = members.filter(({ labels = {} }) =>
    labelNames.every((label) => !labels[label]),
  );
  const unknown =
    unlabelled.length === 0 || unlabelled.length === members.length
      ? []
      : [`cannot assess ${unlabelled.map(({ name }) => name).join(", ")}: no labels are set`];
  return [...broken, ...unknown];
}

function failProneSets(
  members: EpochConfiguration["members"],
  label: LabelName,
): readonly FailProneSet[] {
  const byValue = new Map<string, string[]>();
  for (const { name, labels = {} } of members) {
    const value = labels[label];
    if (value !== undefined) byValue.set(value, [...(byValue.get(value) ?? []), name]);
  }
  return [...byValue].map(([value, names]) => ({ label, value, names }));
}
