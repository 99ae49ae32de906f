import { Option } from "commander";
import { defaultMaxDelete } from "../../app/client/local/index.ts";
import { ConfigError } from "../../app/shared/genesis/index.ts";

/** The option that limits the percentage of files that may be deleted at once. */
export function maxDeleteOption(): Option {
  return new Option(
    "--max-delete <percent>",
    "refuse to delete more than this percentage of the files",
  )
    .argParser((text: string): number => {
      const [, number] = /^(\d+(?:\.\d+)?)%?$/.exec(text) ?? [];
      if (number === undefined || Number(number) > 100)
        throw new ConfigError("USAGE", `--max-delete takes a percentage such as 50%, not ${text}`);
      return Number(number) / 100;
    })
    .default(defaultMaxDelete, "50%");
}
