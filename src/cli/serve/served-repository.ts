import { join } from "node:path";
import { fetchKeyByName } from "../../app/client/administration/index.ts";
import { certifiedPolicy } from "../../app/client/publish/index.ts";
import { type PackageFolder, RepositoryFiles } from "../../app/client/repository/index.ts";
import { folderUpdate } from "../../app/client/update/index.ts";
import { type EpochTrust, newestHeadIfAny } from "../../app/client/verify/index.ts";
import { describeUsage, signedPatterns } from "../../app/shared/repository-layout/index.ts";
import { fromHex, shellQuote } from "../../core/base/index.ts";
import type { KeyRule } from "../../core/mirror/index.ts";
import { isCovered, signingRules } from "../../core/mirror/index.ts";
import type { CommonOptions } from "../lib/context.ts";
import { homeDirectory, openClient, selectServers } from "../lib/context.ts";
import { loadNewestTrust, sourcesOf } from "../lib/newest-trust.ts";
import { printLine, printStderr } from "../lib/output.ts";
import { repeatedFlags } from "../lib/repeated-flags.ts";
import { create, sign } from "../threshold-keys/key-commands.ts";
import { formatPublicKey } from "../threshold-keys/key-show.ts";
import type { PublishFlags } from "../trees/publish-commands.ts";
import { runUpdate } from "../trees/run-update.ts";

/** The repository of `smalti serve --packages`: its key, its updates, and the commands for its users. */
export class ServedRepository {
  readonly #folder: PackageFolder;
  readonly #tree: string;
  readonly #connect: () => Promise<CommonOptions>;
  #isKeyChecked = false;

  constructor(folder: PackageFolder, tree: string, connect: () => Promise<CommonOptions>) {
    this.#folder = folder;
    this.#tree = tree;
    this.#connect = connect;
  }

  async publish(flags: PublishFlags): Promise<void> {
    if (!this.#isKeyChecked) this.#folder.publicKey = await this.#publicKey(await this.#connect());
    this.#isKeyChecked = true;
    const cacheDirectory = join(homeDirectory(flags), "cache");
    await runUpdate(folderUpdate(this.#folder, this.#tree, { ...flags, cacheDirectory }), flags);
  }

  /** Returns the key that signs the indices. A sole writer creates one for a new repository. */
  async #publicKey(options: CommonOptions): Promise<string | undefined> {
    const trust = await loadNewestTrust(options);
    const policy = (await certifiedPolicy(trust, selectServers(options, trust))) ?? {
      publishers: [],
    };
    const covers = ({ rule }: KeyRule): boolean =>
      rule.tree === this.#tree &&
      rule.form === "openpgp" &&
      ["dists/stable/Release", "repodata/repomd.xml"].some((path) => isCovered(rule, path));
    const existing = signingRules(policy).find(covers)?.name;
    if (existing !== undefined) return fetchPublicKey(existing, options, trust);
    const [name, patterns] = ["packages", signedPatterns(this.#tree)];
    const files = await this.#files();
    const hasIndices =
      [...(await files.list("dists")), ...(await files.list("repodata"))].length > 0;
    if (trust.network.writers.length > 1 || hasIndices) {
      printStderr(
        `warning: nothing signs the indices; an administrator runs: smalti key create ${name}; then: smalti key sign ${name} ${patterns.map(shellQuote).join(" ")}; then restart this command`,
      );
      return undefined;
    }
    const quiet = { ...options, isQuiet: true };
    if (!policy.publishers.some((one) => one.name === name)) await create(name, quiet);
    await sign(name, patterns, quiet);
    return fetchPublicKey(name, options, trust);
  }

  async #files(): Promise<RepositoryFiles> {
    const { client } = await openClient(await this.#connect());
    const head = await newestHeadIfAny(client);
    return new RepositoryFiles({ client, head, tree: this.#tree, directory: "" });
  }

  async printUsage(mirror: string): Promise<void> {
    const files = await this.#files();
    const [url, list] = [`${mirror}/${this.#tree}`, files.list.bind(files)];
    const usage = await describeUsage({ url, list });
    for (const { client, lines, note } of usage)
      printLine([`users of ${client} run:`, ...lines, ...(note ? [`# ${note}`] : [])].join("\n  "));
    if (usage.length === 0)
      printLine("there are no packages yet; the page below will show how to install them");
  }
}

async function fetchPublicKey(
  name: string,
  options: CommonOptions,
  trust: EpochTrust,
): Promise<string> {
  const { publicKey: key } = await fetchKeyByName(
    name,
    sourcesOf(options, trust),
    repeatedFlags(options, "signWith"),
  );
  const shown = { ...options, as: "openpgp" } as const;
  return formatPublicKey({ name, key, publicKey: fromHex(key) }, shown, trust);
}
