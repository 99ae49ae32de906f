import { Option } from "commander";
import type { LogWitnessOptions } from "../../app/client/verify/index.ts";
import { loadLogWitnessPolicy } from "../../app/shared/trust-files/index.ts";
import { printStderr } from "./output.ts";

export function logWitnessOption(): Option {
  return new Option(
    "--log-witnesses <file>",
    "use only states that outside witnesses have cosigned, by this policy in Sigsum's format",
  );
}

/** Loads the policy that `--log-witnesses` names. */
export async function loadLogWitnessFlag(
  file: string | undefined,
): Promise<LogWitnessOptions | undefined> {
  if (file === undefined) return undefined;
  let reported: number | undefined;
  return {
    policy: await loadLogWitnessPolicy(file),
    onLag: ({ witnessed, newest }) => {
      if (reported !== witnessed)
        printStderr(
          `smalti: using height ${witnessed}, because the log witnesses have not cosigned height ${newest}`,
        );
      reported = witnessed;
    },
  };
}
