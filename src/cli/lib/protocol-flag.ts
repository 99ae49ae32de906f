import { type Command, InvalidArgumentError, Option } from "commander";
import { protocolVersions } from "../../core/base/index.ts";

/** Parses a protocol version that this release supports, for commander. */
export function protocolFlag(text: string): number {
  const { oldest, newest } = protocolVersions;
  const version = /^\d{1,5}$/.test(text) ? Number(text) : 0;
  if (version >= oldest && version <= newest) return version;
  throw new InvalidArgumentError(`This release supports protocol versions ${oldest} to ${newest}.`);
}

/** Adds the options that select the rules of a new network. */
export function withRules(command: Command): Command {
  return command
    .addOption(
      new Option(
        "--protocol <n>",
        "protocol version; use 1 if any host runs a release before 0.3.0",
      )
        .argParser(protocolFlag)
        .default(protocolVersions.newest)
        .hideHelp(),
    )
    .addOption(
      new Option(
        "--embargoes",
        "with --protocol 1: enable embargoed releases; later versions always support them",
      ).hideHelp(),
    )
    .addOption(
      new Option(
        "--joint-keys",
        "with --protocol 1: enable threshold keys; later versions always support them",
      ).hideHelp(),
    );
}
