import { existsSync, realpathSync } from "node:fs";
import { basename, dirname, join, resolve } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import type { Command } from "commander";
import { resolveDirectory } from "../../app/client/local/index.ts";
import { PackageFolder } from "../../app/client/repository/index.ts";
import { TreeGuard } from "../../app/client/watch/index.ts";
import {
  clearLastFailure,
  recordLastFailure,
  recordServe,
} from "../../app/host/inspection/index.ts";
import type { RunningNode } from "../../app/host/node/index.ts";
import { ConfigError } from "../../app/shared/genesis/index.ts";
import { hasCode } from "../../core/base/index.ts";
import { isPlainTreeName } from "../../core/mirror/index.ts";
import { runHost } from "../hosts/run-host.ts";
import type { CommonOptions } from "../lib/context.ts";
import { homeDirectory, openClient, secondsFlag, withHome } from "../lib/context.ts";
import { gpgKeyOption } from "../lib/gpg-key-flag.ts";
import { maxDeleteOption } from "../lib/max-delete-flag.ts";
import { loadNewestTrust } from "../lib/newest-trust.ts";
import { exitCodeOf, exitCodes, printStderr } from "../lib/output.ts";
import { allowPrivateKeysOption } from "../lib/private-keys-flag.ts";
import { withSelection } from "../trees/filter-flags.ts";
import { type PublishFlags, publish } from "../trees/publish-commands.ts";
import { localUrl, publicUrl } from "./addresses.ts";
import { announceAddresses } from "./announce-addresses.ts";
import { type HomeFlags, type PreparedHome, prepareHome } from "./prepare-home.ts";
import { printServing, reportRetry } from "./serve-report.ts";
import { ServedRepository } from "./served-repository.ts";
import { startWatching } from "./watching.ts";

/** Pauses before the first publication is repeated because too few writers are up. */
const retryMs = { first: 2000, max: 60_000 };

interface ServeFlags extends PublishFlags, HomeFlags {
  readonly watch?: true;
  readonly packages?: true;
  readonly suiteFolders?: true;
  /** Seconds. */
  readonly quietTime?: number;
}

/** `smalti serve`: runs a host, and publishes a directory through it. */
export function serveCommand(program: Command): void {
  const command = withHome(program.command("serve"))
    .description("publish a directory and serve it; the first run creates a network of one writer")
    .argument("<dir>", "directory to publish")
    .argument("[tree]", "name of the tree (default: the name of the directory)")
    .option(
      "--packages",
      "make a signed repository of the .deb, .rpm, npm and Python packages in the directory",
    )
    .option("--suite-folders", "with --packages, each folder of the directory is a suite for apt")
    .addOption(gpgKeyOption())
    .option("--watch", "keep publishing the directory when it changes")
    .option(
      "--quiet-time <time>",
      "with --watch, how long files must be unchanged before they are published (default: 1s)",
      secondsFlag,
    )
    .option(
      "--listen <host:port>",
      "address of the HTTP service; all addresses are saved for later runs (default: 127.0.0.1:8080, or a free port)",
    )
    .option("--external <url>", "public URL of the HTTP service, if it differs from --listen")
    .option(
      "--net <host:port>",
      "address on which to listen for other writers (default: 127.0.0.1:26656, or a free port)",
    )
    .option(
      "--net-external <host:port>",
      "public address for other writers (default: --net, with the host of --external for 0.0.0.0)",
    )
    .option(
      "--admin <host:port>",
      "address of the admin port (default: 127.0.0.1:26660, or a free port)",
    )
    .option("--name <name>", "name of a new network (default: the name of the tree)")
    .option("--key <file>", "key file of the publisher (default: the one in the home directory)")
    .option("--delete", "delete files of the tree that are not in the directory", true)
    .option("--no-delete", "keep those files")
    .addOption(maxDeleteOption())
    .option("--strict", "fail on paths that a tree cannot store, instead of skipping them")
    .addOption(allowPrivateKeysOption());
  withSelection(command).action(serve);
}

/** A directory, and the tree that follows it. */
interface Source {
  readonly directory: string;
  readonly tree: string;
  readonly options: ServeFlags;
}

async function serve(
  directory: string,
  name: string | undefined,
  options: ServeFlags,
): Promise<void> {
  const home = resolve(homeDirectory(options));
  refuseHomeInside(await resolveDirectory(directory), home);
  const tree = name ?? basename(resolve(directory));
  if (!isPlainTreeName(tree))
    throw new ConfigError(
      "USAGE",
      `${JSON.stringify(tree)} is not a valid tree name; pass one of at most 64 ASCII letters, digits and . _ + -, beginning with a letter or digit: smalti serve DIR TREE`,
    );
  if (
    options.quietTime !== undefined &&
    !(options.watch && options.quietTime >= 1 && options.quietTime <= 86_400)
  )
    throw new ConfigError("USAGE", "--quiet-time needs --watch, and takes 1s to 1d");
  if ((options.suiteFolders ?? options.gpgKey) && !options.packages)
    throw new ConfigError("USAGE", "--suite-folders and --gpg-key need --packages");
  const prepared = await prepareHome(home, tree, options).catch(async (error: unknown) => {
    // After a wrong command line, the host of that home may well be running.
    if (!hasCode(error, "USAGE")) await recordLastFailure(home, error);
    throw error;
  });
  // An interrupted publication raises its signal again, which must not kill the host while it closes its files.
  for (const signal of ["SIGINT", "SIGTERM"]) process.on(signal, () => undefined);
  await runHost(home, (node) => publishThrough(node, prepared, { directory, tree, options }));
  // Ends the watch, and any publication in progress.
  process.exit();
}

function refuseHomeInside(root: string, home: string): void {
  let existing = home;
  while (!existsSync(existing)) existing = dirname(existing);
  if (!join(realpathSync(existing), "/").startsWith(join(root, "/"))) return;
  throw new ConfigError(
    "USAGE",
    `the home ${home} holds private keys, and is inside ${root}; serve a subdirectory, or choose a home elsewhere with --home`,
  );
}

async function publishThrough(
  node: RunningNode,
  { home, addresses, requested }: PreparedHome,
  { directory, tree, options: flags }: Source,
): Promise<void> {
  const url = localUrl(addresses);
  const local = { home: home.directory, genesis: home.genesisFile, from: [url] };
  const { nodeKey, height, group } = node.status();
  await announceAddresses(nodeKey, { home, requested }, local);
  // The committee may grow while this runs.
  const current = async (): Promise<CommonOptions> => {
    const { writers } = (await loadNewestTrust(local)).network;
    return {
      ...local,
      from: writers.map((writer) => (writer.nodeKey === nodeKey ? url : writer.http)),
    };
  };
  const folder = new PackageFolder(directory, printStderr, flags.suiteFolders);
  const repository = new ServedRepository(folder, tree, current);
  const publishWith = async (more: Partial<PublishFlags> = {}): Promise<void> => {
    const all = {
      ...flags,
      ...(await current()),
      linkMirror: publicUrl(addresses),
      refusesEmptyDirectory: true,
      ...more,
    };
    if (flags.packages) return repository.publish(all);
    await publish(directory, tree, all);
  };
  const guard = new TreeGuard({
    tree,
    directory: resolve(directory),
    file: join(home.directory, "watch", `${group.slice(0, 16)}-${tree}`),
    deletes: flags.delete === true,
    connect: async () => openClient(await current()),
  });
  const onCurrent = (): Promise<void> =>
    folder.skipReason === undefined
      ? clearLastFailure(home.directory)
      : recordLastFailure(home.directory, folder.skipReason);
  const watching =
    flags.watch && (await startWatching({ ...flags, directory, guard, publishWith, onCurrent }));
  // A later run with --watch must know what this one has published.
  const publishOnce = async (): Promise<void> => {
    const heights: number[] = [];
    const record = (agreed: number): number => heights.push(agreed);
    await publishWith({ onPublished: record, onUnchanged: record });
    for (const agreed of heights) await guard.onAgreed(agreed);
    await onCurrent();
  };
  try {
    const isPublished = await publishFirst(watching?.publishAll ?? publishOnce, {
      home: home.directory,
      mayFail: flags.watch === true && height > 0,
    });
    await recordServe(home.directory, flags.watch && process.argv.slice(2));
    if (flags.packages) await repository.printUsage(publicUrl(addresses));
    printServing(tree, (await loadNewestTrust(local)).network, addresses);
    await watching?.follow(isPublished);
  } finally {
    watching?.close();
  }
}

/**
 * Waits for a quorum, which may need this host. Other failures reject, or return false with `mayFail`: a service that
 * restarts must keep serving, whatever is in its directory.
 */
async function publishFirst(
  publishAll: () => Promise<void>,
  { home, mayFail }: { readonly home: string; readonly mayFail: boolean },
): Promise<boolean> {
  for (let pauseMs = retryMs.first; ; pauseMs = Math.min(2 * pauseMs, retryMs.max))
    try {
      await publishAll();
      return true;
    } catch (error) {
      const lacksQuorum = exitCodeOf(error) === exitCodes.noQuorum;
      if (!lacksQuorum && !mayFail) throw error;
      await recordLastFailure(home, error);
      await reportRetry(error);
      if (!lacksQuorum) return false;
      await sleep(pauseMs);
    }
}
