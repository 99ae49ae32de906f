import type { Command } from "commander";
import { fetchPolicy } from "../../app/client/administration/index.ts";
import { changePublisher } from "../../app/client/publish/index.ts";
import type { EpochTrust } from "../../app/client/verify/index.ts";
import { ConfigError } from "../../app/shared/genesis/index.ts";
import { limits, type PublicKey, shellQuote } from "../../core/base/index.ts";
import { isTreePattern, type Policy } from "../../core/mirror/index.ts";
import { approve, showPending } from "../builders/approval-commands.ts";
import {
  type CommonOptions,
  loadRoleKey,
  secondsFlag,
  selectServers,
  withOutput,
  withTrust,
} from "../lib/context.ts";
import { loadNewestTrust, loadTrustToShow, sourcesOf } from "../lib/newest-trust.ts";
import { printJson, printLine, printStderr, printTable } from "../lib/output.ts";
import { proposeWithKeys } from "../lib/propose-change.ts";
import { parsePastedKey, publicKeyFlag } from "../lib/public-key.ts";
import { repeatedFlags } from "../lib/repeated-flags.ts";
import { natural } from "../lib/value-flags.ts";

interface RightsOptions extends CommonOptions {
  readonly name: string;
  readonly perHour?: number;
  readonly with?: readonly PublicKey[];
  readonly needs?: number;
  readonly until?: number;
}

/** Commands for publishers' rights, and for updates that several publishers must sign. */
export function publisherCommands(program: Command): void {
  const publisher = program
    .command("publisher")
    .description("manage publishers: which keys may write which trees");
  withOutput(
    withTrust(
      publisher
        .command("grant <public-key> <trees...>")
        .description("allow a key to write trees: names, prefixes ending in *, or TREE/PATH"),
    ),
  )
    .option("--key <file>", "key file of the administrator")
    .option("--name <name>", "display name of the publisher", "publisher")
    .option("--per-hour <updates>", "maximum number of updates per hour from this key", natural)
    .option("--until <time>", "let the right expire after this time, such as 90d", secondsFlag)
    .option("--with <key...>", "other public keys that share this right", publicKeyFlag)
    .option("--needs <count>", "how many of these keys must sign each update", natural)
    .action((key: string, trees: string[], options: RightsOptions) =>
      changeRights(key, trees, options),
    );
  withOutput(
    withTrust(publisher.command("revoke <public-key>").description("revoke all rights of a key")),
  )
    .option("--key <file>", "key file of the administrator")
    .action((key: string, options: CommonOptions) =>
      changeRights(key, [], { ...options, name: "" }),
    );
  withOutput(
    withTrust(
      publisher
        .command("ls")
        .description("list publishers and their trees, as reported by one server (not verified)"),
    ),
  ).action(list);
  withOutput(
    withTrust(
      publisher
        .command("pending")
        .description("list updates that need signatures from other publishers"),
    ),
  ).action(showPending);
  withOutput(
    withTrust(
      publisher
        .command("approve <update>")
        .description("show the changes in another publisher's update, and sign it"),
    ),
  )
    .option("--key <file>", "key file of the publisher")
    .action(approve);
}

async function list(options: CommonOptions): Promise<void> {
  const trust = await loadTrustToShow(options);
  const policy = await fetchPolicy(sourcesOf(options, trust));
  if (options.output === "json") return printJson(policy);
  printTable(
    ["name", "trees", "per hour", "until", "signatures", "key"],
    policy.publishers.map(
      ({ name, trees, perHour = limits.updatesPerHour, untilMs, approval, key }) => [
        name,
        trees.join(" "),
        `${perHour} updates`,
        untilMs === undefined ? "" : new Date(untilMs).toISOString(),
        approval === undefined ? "" : `${approval.needs} of ${approval.of.length}`,
        key,
      ],
    ),
  );
}

/** Warns about the rights that a grant removes: its trees replace those that the key had before. */
async function warnOfLostRights(
  [key, trees]: readonly [PublicKey, readonly string[]],
  options: RightsOptions,
  trust: EpochTrust,
): Promise<void> {
  const policy = await fetchPolicy(sourcesOf(options, trust)).catch(() => undefined);
  const before = policy?.publishers.find((publisher) => publisher.key === key);
  const lost = before?.trees.filter((tree) => !trees.includes(tree)) ?? [];
  if (trees.length === 0 && policy !== undefined && before === undefined)
    printStderr(
      `${key} had no rights, according to one server; list the publishers with: smalti publisher ls`,
    );
  if (trees.length > 0 && before !== undefined) warnOfDroppedConditions(before, options);
  if (trees.length > 0 && lost.length > 0)
    printStderr(
      `this replaces the earlier rights of the key: it may no longer write ${lost.join(", ")}; to keep them, list all trees: smalti publisher grant ${key} ${[...new Set([...(before?.trees ?? []), ...trees])].map(shellQuote).join(" ")}${repeatedFlags(options, "key")}`,
    );
}

/** Warns about conditions of the earlier grant that the new one does not repeat, and therefore drops. */
function warnOfDroppedConditions(
  before: Policy["publishers"][number],
  options: RightsOptions,
): void {
  const { needs = 1, perHour, until } = options;
  const dropped = [
    ...((before.approval?.needs ?? 1) > needs
      ? [`the signatures of ${before.approval?.needs} publishers (--with, --needs)`]
      : []),
    ...(before.untilMs !== undefined && until === undefined ? ["the expiry (--until)"] : []),
    ...(before.perHour !== undefined && perHour === undefined
      ? ["the rate limit (--per-hour)"]
      : []),
  ];
  if (dropped.length > 0)
    printStderr(
      `this drops conditions of the earlier rights: ${dropped.join(", ")}; to keep them, pass these options again`,
    );
}

async function changeRights(
  text: string,
  trees: readonly string[],
  options: RightsOptions,
): Promise<void> {
  const key = parsePastedKey(text);
  const invalid = trees.find((pattern) => !isTreePattern(pattern));
  if (invalid !== undefined)
    throw new ConfigError(
      "USAGE",
      `${JSON.stringify(invalid)} is not a valid tree pattern: separate names with spaces; docs/reference/cli.md lists all forms`,
    );
  const trust = await loadNewestTrust(options);
  for (const one of [key, ...(options.with ?? [])])
    await warnOfLostRights([one, trees], options, trust);
  const administrator = await loadRoleKey(options, "administrator");
  const { name, perHour, with: others = [], needs = 1, until } = options;
  const hasConditions = others.length > 0 || until !== undefined || needs > 1;
  // A policy record holds neither conditions nor several administrators' signatures. A proposed change does.
  if (trust.network.configuration.threshold > 1 || hasConditions) {
    const untilMs = until === undefined ? undefined : Date.now() + until * 1000;
    const publishers = [key, ...others];
    const change = { kind: "grant", publishers, needs, name, trees, perHour, untilMs } as const;
    return void (await proposeWithKeys(change, [administrator], options));
  }
  const { signer } = administrator;
  const { verified } = await changePublisher({
    trust,
    writers: selectServers(options, trust),
    signer,
    publisher: key,
    name,
    trees,
    perHour,
  });
  if (options.output === "json")
    return printJson({ height: verified.height, publisher: key, trees });
  printLine(
    trees.length === 0
      ? `${key} has no rights any more (height ${verified.height})`
      : `${key} may write ${trees.join(", ")} (height ${verified.height})`,
  );
}

// ── updates that several publishers sign ──
