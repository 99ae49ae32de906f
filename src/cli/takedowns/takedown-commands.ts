import { type Command, Option } from "commander";
import { withOutput, withTrust } from "../lib/context.ts";
import { gpgKeyOption } from "../lib/gpg-key-flag.ts";
import { natural } from "../lib/value-flags.ts";
import { heightFlag, maxAgeOption } from "../trees/reading.ts";
import { listNotices } from "./list-notices.ts";
import { acceptNotice, liftLocally, takeDownLocally } from "./local-takedowns.ts";
import { liftNotices, takeDown } from "./order-notice.ts";
import type { TakedownOptions } from "./takedown-target.ts";

const withReading = (command: Command): Command =>
  withOutput(withTrust(command)).addOption(maxAgeOption("24h"));

function withSigning(command: Command): Command {
  const local = new Option("--local", "act on this host alone; needs no key and no consent");
  return withReading(command)
    .option("--reason <text>", "why; everybody can read it, and it can never be removed")
    .option("--height <h>", "choose the file that TREE/PATH held at this height", heightFlag)
    .option("--key <file>", "key file of a publisher or of an administrator")
    .option("--sign-with <file...>", "further key files, if several must sign")
    .option("--proposal <file>", "collect signatures in this file until there are enough")
    .addOption(local.conflicts(["key", "signWith", "proposal"]))
    .addOption(gpgKeyOption())
    .option("--dry-run", "only show what would be done");
}

/** `smalti takedown`: withholds content at every height, by a public notice or on one host. */
export function takedownCommands(program: Command): void {
  const takedown = withSigning(
    program
      .command("takedown <target>")
      .description(
        "withdraw the file or package at TREE/PATH, or the file with a SHA-256 digest, from every height",
      ),
  ).action((target: string, options: TakedownOptions) =>
    (options.local === true ? takeDownLocally : takeDown)(target, options),
  );
  withSigning(
    takedown
      .command("lift <target>")
      .description("lift a takedown; pass the number of its notice, TREE/PATH or a SHA-256 digest"),
  ).action((target: string, options: TakedownOptions) =>
    (options.local === true ? liftLocally : liftNotices)(target, options),
  );
  withReading(
    takedown
      .command("ls [link]")
      .description("list every notice, and the local takedowns of this host"),
  ).action(listNotices);
  withReading(
    takedown
      .command("accept")
      .description('make this host follow a notice, under [takedowns] notices = "review"')
      .argument("<number>", "the number of the notice", natural),
  ).action(acceptNotice);
}
