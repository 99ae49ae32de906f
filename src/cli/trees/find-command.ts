import { stat } from "node:fs/promises";
import { basename } from "node:path";
import type { Command } from "commander";
import { scanFile } from "../../app/client/local/index.ts";
import type { MirrorClient } from "../../app/client/verify/index.ts";
import { requestEach } from "../../app/client/verify/index.ts";
import { splitTarget } from "../../app/client/view/index.ts";
import { call, fileLocationsEndpoint, type LocationHint } from "../../app/shared/api/index.ts";
import { CodedError, codeOf, type Digest, isDigest, shellQuote } from "../../core/base/index.ts";
import type { VerifiedHead } from "../../core/proof/index.ts";
import { printBuilders } from "../lib/builder-names.ts";
import { pc } from "../lib/colours.ts";
import { openClient } from "../lib/context.ts";
import { exitCodes, printJson, printLine } from "../lib/output.ts";
import { fetchFileBuilders } from "./file-builders.ts";
import { fetchRequestedHead, type ReadOptions, withReadOptions } from "./reading.ts";

/** A path that contains a file now, or did up to a height. */
interface FileLocation {
  readonly path: string;
  readonly height: number;
  readonly isNewest: boolean;
}

/** `smalti find`: identifies a local file among the published ones, by its digest. */
export function findCommand(program: Command): void {
  withReadOptions(
    program
      .command("find <file>")
      .description(
        "look up a local file or a SHA-256 digest: where it is published, and whether it is current",
      ),
  ).action(async (file: string, options: ReadOptions) => {
    const digest = await resolveDigest(file);
    const { client, trust } = await openClient(options);
    const head = await fetchRequestedHead(client, options);
    const { found, named } = await locateFile(client, { head, digest, name: publishedName(file) });
    if (found === undefined) throw await unknownFileError(client, { head, file, digest, named });
    const signers = head.signers.map((name) => name.split("/").at(-1) ?? name);
    const { path, height, isNewest } = found;
    const builders = await fetchFileBuilders({ path, height, digest }, { client, trust });
    // A script must not install an outdated file because the command succeeded.
    if (!isNewest) process.exitCode = exitCodes.stale;
    if (options.output === "json")
      return printJson({ ok: isNewest, sha256: digest, ...found, builders, signers });
    const isPast = options.height !== undefined;
    if (isNewest)
      printLine(`${pc.green(isPast ? "found" : "newest")}: ${path}, at height ${height}`);
    else
      printLine(
        `${pc.yellow("old")}: ${path}, up to height ${height}; it has since been replaced or deleted`,
      );
    printBuilders(builders);
    printLine(`signed by ${signers.join(", ")}`);
  });
}

/** The SHA-256 of a file, or the one that was typed. */
async function resolveDigest(file: string): Promise<Digest> {
  const typed = file.toLowerCase().replace(/^sha256[:-]/, "");
  if (isDigest(typed)) return typed;
  const stats = await stat(file).catch((error: unknown) => {
    const code = codeOf(error);
    throw new CodedError(
      "USAGE",
      `cannot read ${file} (${code}); pass a file, or its SHA-256 digest`,
    );
  });
  if (!stats.isFile()) throw new CodedError("USAGE", `${file} is not a file`);
  const { leaf } = await scanFile(file);
  if (leaf.kind !== "file") throw new CodedError("USAGE", `${file} is not a file`);
  return leaf.digest;
}

/** Browsers call a second download `NAME (1).txt`. */
const publishedName = (file: string): string =>
  basename(file).replace(/ ?\(\d+\)(?=\.[^.]*$|$)/, "");

/** Request timeout. The first query makes a host index its files, which takes a few seconds per hundred thousand. */
const indexingMs = 25_000;

/**
 * Queries all servers for the file's location, and verifies each response as it arrives. Any server may be dishonest,
 * or know more than the others. Throws NO_SERVER if none responds.
 */
async function locateFile(
  client: MirrorClient,
  search: { readonly head: VerifiedHead; readonly digest: Digest; readonly name: string },
): Promise<{ readonly found: FileLocation | undefined; readonly named: readonly string[] }> {
  const { head, digest, name } = search;
  const limits = { timeoutMs: indexingMs, deadlineMs: indexingMs };
  let responseCount = 0;
  const locate = async (server: string, signal: AbortSignal) => {
    const params = { sha256: digest, name };
    const response = await call(server, fileLocationsEndpoint, params, { ...limits, signal });
    responseCount++;
    const found = await firstProven(client, { head, digest, hints: response.places });
    return { found, named: response.named.map(({ path }) => path) };
  };
  const isNewest = ({ found }: Awaited<ReturnType<typeof locate>>): boolean =>
    found?.isNewest === true;
  const results = [...(await requestEach(client.servers, locate, isNewest)).values()];
  if (results.some(isNewest)) return { found: results.find(isNewest)?.found, named: [] };
  const old = results.find(({ found }) => found !== undefined)?.found;
  const named = new Set(
    results.flatMap((one) => one.named).filter((path) => basename(path) === name),
  );
  if (responseCount === 0)
    throw new CodedError(
      "NO_SERVER",
      "no server responded to the lookup; a large mirror must first index its files, so try again in a minute",
    );
  return { found: old, named: [...named] };
}

async function firstProven(
  client: MirrorClient,
  search: {
    readonly head: VerifiedHead;
    readonly digest: Digest;
    readonly hints: readonly LocationHint[];
  },
): Promise<FileLocation | undefined> {
  const { head, digest, hints } = search;
  for (const { path } of hints)
    if ((await digestAt(client, head, path)) === digest)
      return { path, height: head.height, isNewest: true };
  for (const { path, until } of hints) {
    if (until === undefined || until >= head.height) continue;
    const pastHead = await client.head(until).catch(() => undefined);
    if (pastHead !== undefined && (await digestAt(client, pastHead, path)) === digest)
      return { path, height: until, isNewest: false };
  }
  return undefined;
}

async function digestAt(
  client: MirrorClient,
  head: VerifiedHead,
  target: string,
): Promise<Digest | undefined> {
  const { tree, path } = splitTarget(target);
  const entry = await client.entry(head, tree, path).catch(() => undefined);
  return entry?.kind === "file" ? entry.digest : undefined;
}

/**
 * Builds the error for an unknown file. A published file with the same name and other content is a warning sign; an
 * unknown digest alone proves nothing.
 */
async function unknownFileError(
  client: MirrorClient,
  search: {
    readonly head: VerifiedHead;
    readonly file: string;
    readonly digest: Digest;
    readonly named: readonly string[];
  },
): Promise<CodedError> {
  const { head, file, digest, named } = search;
  const [only] = named;
  const other = only === undefined ? undefined : await digestAt(client, head, only);
  if (named.length === 1 && other !== undefined && other !== digest)
    return new CodedError(
      "OTHER_BYTES",
      `${file} is not the published ${only}: do not use it; download the published file with: smalti get ${shellQuote(String(only))}`,
    );
  return new CodedError(
    "NOT_FOUND",
    `no server knows a file with SHA-256 ${digest}; if you know its path, try: smalti verify ${shellQuote(file)} TREE/PATH`,
  );
}
