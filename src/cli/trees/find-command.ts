import { setMaxListeners } from "node:events";
import { stat } from "node:fs/promises";
import { basename } from "node:path";
import type { Command } from "commander";
import { type MirrorClient, scanFile, type VerifiedHead } from "../../app/client/trees/index.ts";
import { askFields, type Fields, isNatural, rowsOf } from "../../app/shared/http/index.ts";
import { CodedError, type Digest, isDigest } from "../../core/base/index.ts";
import { pc } from "../lib/colours.ts";
import { clientOf } from "../lib/context.ts";
import { exitCodes, say, sayJson } from "../lib/output.ts";
import { headFor, type ReadOptions, splitTarget, withReadOptions } from "./reading.ts";

/** A path that has a file, or had it up to a height. */
interface Place {
  readonly path: string;
  readonly height: number;
  readonly isNewest: boolean;
}

/** `smalti find`: which published file some bytes are. */
export function findCommand(program: Command): void {
  withReadOptions(
    program
      .command("find <file>")
      .description(
        "say which published file this is (or that with this SHA-256), whether it is the newest, and who signed that",
      ),
  ).action(async (file: string, options: ReadOptions) => {
    const digest = await digestOf(file);
    const { client } = await clientOf(options);
    const head = await headFor(client, options);
    const { found, named } = await placeOf(client, { head, digest, name: publishedName(file) });
    if (found === undefined) throw await unknown(client, { head, file, digest, named });
    const signers = head.signers.map((name) => name.split("/").at(-1) ?? name);
    const { path, height, isNewest } = found;
    // So that nobody installs an old file because the command succeeded.
    if (!isNewest) process.exitCode = exitCodes.stale;
    if (options.output === "json")
      return sayJson({ ok: isNewest, sha256: digest, ...found, signers });
    const isPast = options.height !== undefined;
    if (isNewest) say(`${pc.green(isPast ? "right" : "newest")}: ${path}, in state ${height}`);
    else say(`${pc.yellow("old")}: ${path}, up to state ${height}; now there is another one`);
    say(`signed by ${signers.join(", ")}`);
  });
}

/** The SHA-256 of a file, or the one that was typed. */
async function digestOf(file: string): Promise<Digest> {
  const typed = file.toLowerCase().replace(/^sha256[:-]/, "");
  if (isDigest(typed)) return typed;
  const found = await stat(file).catch((error: unknown) => {
    const { code } = error as NodeJS.ErrnoException;
    throw new CodedError("USAGE", `cannot read ${file} (${code}); name a file, or its SHA-256`);
  });
  if (!found.isFile()) throw new CodedError("USAGE", `${file} is not a file`);
  const { leaf } = await scanFile(file);
  if (leaf.kind !== "file") throw new CodedError("USAGE", `${file} is not a file`);
  return leaf.digest;
}

/** Browsers call a second download `NAME (1).txt`. */
const publishedName = (file: string): string =>
  basename(file).replace(/ ?\(\d+\)(?=\.[^.]*$|$)/, "");

type Hint = { readonly path: string; readonly until: number | undefined };

/** The first question makes a host index its files, which takes some seconds for each hundred thousand. */
const indexingMs = 25_000;

/**
 * Asks all servers where the file is, and checks each answer as it arrives. Any of them may lie, or know more than
 * others. Throws NO_SERVER if none answers.
 */
async function placeOf(
  client: MirrorClient,
  of: { readonly head: VerifiedHead; readonly digest: Digest; readonly name: string },
): Promise<{ readonly found: Place | undefined; readonly named: readonly string[] }> {
  const { head, digest, name } = of;
  const query = `sha256=${digest}&name=${encodeURIComponent(name)}`;
  const stop = new AbortController();
  setMaxListeners(0, stop.signal);
  const how = { timeoutMs: indexingMs, deadlineMs: indexingMs, signal: stop.signal };
  const waiting = new Map(
    client.servers.map((server) => {
      const asked = askFields(`${server}/.smalti/v1/places?${query}`, how);
      return [server, asked.then((answer) => ({ server, answer })).catch(() => ({ server }))];
    }),
  );
  const named = new Set<string>();
  let old: Place | undefined;
  let answered = 0;
  try {
    while (waiting.size > 0) {
      const told: { server: string; answer?: Fields } = await Promise.race(waiting.values());
      waiting.delete(told.server);
      if (told.answer === undefined) continue;
      answered++;
      const found = await firstProven(client, {
        ...{ head, digest },
        places: hintsIn(told.answer, "places"),
      });
      if (found?.isNewest === true) return { found, named: [] };
      old ??= found;
      for (const { path } of hintsIn(told.answer, "named"))
        if (basename(path) === name) named.add(path);
    }
  } finally {
    stop.abort();
  }
  if (answered === 0)
    throw new CodedError(
      "NO_SERVER",
      "no server says where files are; large mirrors first index them: try again in a minute",
    );
  return { found: old, named: [...named] };
}

/** Most places that count of one server's answer. */
const hintsMax = 10;

function hintsIn(answer: Fields, field: string): readonly Hint[] {
  return rowsOf(answer[field], hintsMax).flatMap(({ path, until }) =>
    typeof path === "string" ? [{ path, until: isNatural(until) ? until : undefined }] : [],
  );
}

async function firstProven(
  client: MirrorClient,
  of: {
    readonly head: VerifiedHead;
    readonly digest: Digest;
    readonly places: readonly Hint[];
  },
): Promise<Place | undefined> {
  const { head, digest, places } = of;
  for (const { path } of places)
    if ((await digestAt(client, head, path)) === digest)
      return { path, height: head.height, isNewest: true };
  for (const { path, until } of places) {
    if (until === undefined || until >= head.height) continue;
    const then = await client.head(until).catch(() => undefined);
    if (then !== undefined && (await digestAt(client, then, path)) === digest)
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

/** A file of the same name with other bytes is a warning; a hash that nobody knows proves nothing. */
async function unknown(
  client: MirrorClient,
  of: {
    readonly head: VerifiedHead;
    readonly file: string;
    readonly digest: Digest;
    readonly named: readonly string[];
  },
): Promise<CodedError> {
  const { head, file, digest, named } = of;
  const [only] = named;
  const other = only === undefined ? undefined : await digestAt(client, head, only);
  if (named.length === 1 && other !== undefined && other !== digest)
    return new CodedError(
      "OTHER_BYTES",
      `${file} is not the published ${only}: do not use it; fetch that one with: smalti get ${only}`,
    );
  return new CodedError(
    "NOT_FOUND",
    `no server knows a file with SHA-256 ${digest}; if you know its path, try: smalti verify ${file} TREE/PATH`,
  );
}
