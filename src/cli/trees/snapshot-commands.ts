import type { Command } from "commander";
import { requestEach } from "../../app/client/verify/index.ts";
import { call, heightKeptEndpoint, snapshotsTree } from "../../app/shared/api/index.ts";
import { ConfigError } from "../../app/shared/genesis/index.ts";
import { ServerError } from "../../app/shared/http/index.ts";
import { CodedError } from "../../core/base/index.ts";
import { pc } from "../lib/colours.ts";
import { openClient, selectServers } from "../lib/context.ts";
import { printJson, printLine, printStderr, printTable } from "../lib/output.ts";
import { publishText } from "./publish-text.ts";
import { fetchRequestedHead, type ReadOptions, withReadOptions } from "./reading.ts";

const namePattern = /^[A-Za-z][\w.-]{0,62}$/;

/**
 * `smalti snapshot`: gives heights names. A name is published like a file, so `/@NAME/…` is the same on every mirror.
 */
export function snapshotCommands(program: Command): void {
  const snapshot = program
    .command("snapshot")
    .description("give a height a permanent name, like a git tag");
  withReadOptions(
    snapshot
      .command("create <name>")
      .description(
        "name the newest height, or the one given with --height; needs the right to write the tree `snapshots`",
      ),
  )
    .option("--key <file>", "key file of the publisher")
    .action(create);
  withReadOptions(snapshot.command("ls").description("list the named heights")).action(list);
}

async function create(name: string, options: ReadOptions): Promise<void> {
  if (!namePattern.test(name))
    throw new ConfigError(
      "USAGE",
      `${JSON.stringify(name)} is not a valid snapshot name: use letters, digits, dots, dashes and underscores, starting with a letter, at most 63 characters`,
    );
  const { trust, client } = await openClient(options);
  const newest = await client.newestHead();
  const { height } = options.height === undefined ? newest : await client.head(options.height);
  const existing = (await client.leaves(newest, snapshotsTree)).get(name);
  if (existing !== undefined)
    throw new CodedError(
      "CONFLICT",
      `${name} already names a height, and names never change; choose another one`,
    );
  const file = { tree: snapshotsTree, path: name, text: `${height}\n` };
  const servers = selectServers(options, trust);
  if ((await isRetained(servers, height)) === false)
    throw new CodedError(
      "NOT_KEPT",
      `no host has all content of height ${height} any more; name a later height, repair the content (smalti fsck), or add --from with a mirror that has it`,
    );
  const by = await publishText({ trust, client, head: newest }, file, options);
  const isKept = await isRetained(servers, height);
  if (isKept === undefined)
    printStderr(`warning: no host has confirmed that it has all content of height ${height}`);
  if (isKept === false)
    throw new CodedError(
      "NOT_KEPT",
      `${name} now names height ${height}, but its content was collected meanwhile; a host fetches it from others that have it with: smalti gc`,
    );
  if (options.output === "json") return printJson({ name, height, by });
  printLine(`${pc.green("named")}: /@${name}/ is height ${height}`);
}

/** False if all hosts that respond deny it; `undefined` if none responds. Earlier releases cannot be asked. */
async function isRetained(
  servers: readonly string[],
  height: number,
): Promise<boolean | undefined> {
  const ask = (server: string, signal: AbortSignal): Promise<boolean | undefined> =>
    call(server, heightKeptEndpoint, { height }, { timeoutMs: 30_000, signal }).catch(
      (error: unknown) => (error instanceof ServerError && error.status === 404 ? true : undefined),
    );
  const answers = [...(await requestEach(servers, ask, (isKept) => isKept === true)).values()];
  return answers.includes(true) || answers.find((isKept) => isKept === false);
}

async function list(options: ReadOptions): Promise<void> {
  const { client } = await openClient(options);
  const head = await fetchRequestedHead(client, options);
  const rows: { name: string; height: number }[] = [];
  for (const [name, leaf] of await client.leaves(head, snapshotsTree)) {
    if (leaf.kind !== "file") continue;
    const url = `/@${head.height}/${snapshotsTree}/${encodeURIComponent(name)}`;
    const text = Buffer.from(await client.small(leaf.digest, url)).toString();
    rows.push({ name, height: Number(text) });
  }
  if (options.output === "json") return printJson({ height: head.height, snapshots: rows });
  printTable(
    ["name", "height"],
    rows.map(({ name, height }) => [name, String(height)]),
  );
}
