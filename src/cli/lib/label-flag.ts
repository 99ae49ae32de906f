import { ConfigError } from "../../app/shared/genesis/index.ts";
import { type LabelName, labelNames } from "../../core/committee/index.ts";

/** Labels of a host, in the order of the flags. */
export type HostLabels = readonly (readonly [LabelName, string])[];

/** Parses labels such as `operator=example` for commander, one per argument. */
export function labelFlag(text: string, previous: HostLabels = []): HostLabels {
  const [, name, value = ""] = /^(\w+)=(.{0,64})$/.exec(text) ?? [];
  const label = labelNames.find((known) => known === name);
  if (label === undefined)
    throw new ConfigError(
      "USAGE",
      `--label takes NAME=VALUE such as operator=example, not ${text}; names: ${labelNames.join(", ")}`,
    );
  return [...previous, [label, value]];
}
