import { existsSync } from "node:fs";
import { writeFile } from "node:fs/promises";
import { homedir, tmpdir } from "node:os";
import { join, resolve } from "node:path";
import type { Command } from "commander";
import { type LinkedMirror, serversFor } from "../../app/client/links/index.ts";
import {
  ClockFile,
  EpochTrust,
  ForkError,
  HopFile,
  type Lie,
  LocalHostFiles,
  MarkFile,
  type MarkStore,
  MirrorClient,
  requestQuorum,
  WritersClock,
} from "../../app/client/verify/index.ts";
import { ConfigError } from "../../app/shared/genesis/index.ts";
import { extractCredentials, ServerError } from "../../app/shared/http/index.ts";
import { loadGenesis } from "../../app/shared/trust-files/index.ts";
import { hasCode, messageOf } from "../../core/base/index.ts";
import { Ed25519Verifier } from "../../core/crypto/index.ts";
import type { Trust } from "../../core/proof/index.ts";
import {
  describeSecretPath,
  type KeyRole,
  type LoadedKey,
  loadKeyFile,
} from "../../io/files/index.ts";
import { lenientMarks } from "./lenient-marks.ts";
import { loadLogWitnessFlag } from "./log-witness-flag.ts";
import { type Format, printStderr } from "./output.ts";

/** Options shared by several commands. */
export interface CommonOptions {
  readonly home?: string;
  readonly genesis?: string;
  readonly from?: readonly string[];
  readonly key?: string;
  readonly output?: Format;
  readonly state?: string;
  /** Oldest state to accept, in seconds since a quorum confirmed it. Only some commands have this option. */
  readonly maxAge?: number;
  /** File with a policy of log witnesses. Only some commands have this option. */
  readonly logWitnesses?: string;
  /** The mirror and the network of a download link. They take the place of the genesis file. */
  readonly linked?: Pick<LinkedMirror, "mirror" | "network">;
}

/** A container may run with a user that has no home directory. Clients then work as with a read-only one. */
function userDirectory(): string {
  try {
    return homedir() || "/nonexistent";
  } catch {
    return "/nonexistent";
  }
}

export function homeDirectory(options: CommonOptions): string {
  return options.home ?? (process.env["SMALTI_HOME"] || join(userDirectory(), ".smalti"));
}

export function withHome(command: Command): Command {
  return command.option("--home <dir>", "home directory (default: SMALTI_HOME, or ~/.smalti)");
}

export function withOutput(command: Command): Command {
  return command.option(
    "-o, --output <format>",
    "output format: table or json",
    parseFormat,
    "table",
  );
}

function parseFormat(text: string): Format {
  if (text !== "table" && text !== "json")
    throw new ConfigError("USAGE", `-o takes table or json, not ${text}`);
  return text;
}

export function withTrust(command: Command): Command {
  return withHome(command)
    .option(
      "--genesis <file>",
      "genesis file of the network (default: SMALTI_GENESIS, or the one in the home directory)",
    )
    .option(
      "--from <url...>",
      "servers to query; they need not be trusted (default: the network's writers)",
      addServer,
    )
    .option(
      "--state <dir>",
      "directory in which to record the newest height seen, to detect rollbacks (default: SMALTI_STATE, or ~/.local/state/smalti)",
    );
}

/**
 * Parses a value of `--from`, which takes all arguments up to the next option. An address without a scheme means HTTP.
 */
function addServer(argument: string, previous: readonly string[] | undefined): readonly string[] {
  const text = argument.trim();
  const address = /^([\w.-]+|\[[0-9a-f:]+\]):\d{1,5}(\/.*)?$/i.test(text) ? `http://${text}` : text;
  if (!/^https?:\/\/./.test(address) || !URL.canParse(address))
    throw new ConfigError(
      "USAGE",
      `--from takes addresses such as http://mirror.example:8080, not ${JSON.stringify(text.replace(/^.*@/s, "…@"))}. It takes every argument up to the next option, so put other arguments before it`,
    );
  return [...(previous ?? []), extractCredentials(address)];
}

/** Parses a duration into seconds: `90`, `90s`, `15m`, `24h`, `7d`, or `none` for no bound. */
export function secondsFlag(text: string): number {
  if (text === "none") return Number.POSITIVE_INFINITY;
  const [, count, unit = "s"] = /^(\d{1,9})([smhd])?$/.exec(text) ?? [];
  if (count === undefined)
    throw new ConfigError(
      "USAGE",
      `expected a duration such as 90s, 15m, 24h, 7d or none, not ${text}`,
    );
  return Number(count) * { s: 1, m: 60, h: 3600, d: 86_400 }[unit as "s" | "m" | "h" | "d"];
}

/** Parses the length of an epoch into milliseconds. `never` is 0: only administrators end it. */
export function lengthFlag(text: string): number {
  return text === "never" ? 0 : secondsFlag(text === "none" ? "" : text) * 1000;
}

/**
 * Saves the proofs that an error carries to the working directory, or to the temporary directory if that fails. Returns
 * the files.
 */
export async function saveEvidence(error: unknown): Promise<readonly string[]> {
  if (!(error instanceof ForkError)) return [];
  const files: string[] = [];
  for (const [i, wire] of error.evidence.entries()) {
    const name = `fork-${Date.now()}-${i}.evidence`;
    const save = async (file: string): Promise<unknown> =>
      writeFile(file, wire, { flag: "wx" }).then(() => files.push(resolve(file)));
    await save(name)
      .catch(() => save(join(tmpdir(), name)))
      .catch((cause: unknown) => printStderr(`smalti: cannot save the proof: ${String(cause)}`));
  }
  return files;
}

/** The directory in which a client stores the newest state that it has seen. */
export function stateDirectory(options: CommonOptions): string {
  const base = process.env["XDG_STATE_HOME"] || join(userDirectory(), ".local", "state");
  return options.state ?? (process.env["SMALTI_STATE"] || join(base, "smalti"));
}

function firstExisting(candidates: readonly (string | undefined)[]): string | undefined {
  return candidates.find((path) => path !== undefined && existsSync(path));
}

/** The file of the genesis that everything is verified against. */
export function genesisPath(options: CommonOptions): string {
  const home = homeDirectory(options);
  const candidates = [join(home, "config", "genesis.json"), join(home, "genesis.json")];
  const given = options.genesis ?? (process.env["SMALTI_GENESIS"] || undefined);
  refuseSecretAsGenesis(given);
  return given ?? firstExisting(candidates) ?? candidates[0] ?? "";
}

/** Throws GENESIS_MISSING for a value that names no file and looks like a secret, before another error repeats it. */
export function refuseSecretAsGenesis(path: string | undefined): void {
  if (path === undefined || existsSync(path)) return;
  const redacted = describeSecretPath(path);
  if (redacted !== path) throw new ConfigError("GENESIS_MISSING", `no genesis at ${redacted}`);
}

/** Loads the genesis and the epochs since then that this client knows. Everything is verified against them. */
export async function loadTrust(options: CommonOptions): Promise<EpochTrust> {
  return (await loadClientState(options)).trust;
}

/** Like {@link loadTrust}, for a command that works offline. It learns later epochs from the servers of `--from`, if it can. */
export async function loadOfflineTrust(options: CommonOptions): Promise<EpochTrust> {
  const trust = await loadTrust(options);
  if (options.from !== undefined) await advanceTrust(trust, options);
  return trust;
}

/** Like {@link loadTrust}, but also returns the store of the newest state seen, which every verified receipt advances. */
export async function loadClientState(
  options: CommonOptions,
): Promise<{ readonly trust: EpochTrust; readonly marks: MarkStore }> {
  const network =
    options.linked?.network ?? (await loadGenesis(genesisPath(options)).catch(suggestGenesisFlag));
  const hops = new HopFile(stateDirectory(options), network.group);
  const local = new LocalHostFiles(homeDirectory(options), network.group);
  const store = { read: async () => local.extend(await hops.read()), write: lenientHops(hops) };
  const trust = await EpochTrust.restore({ network, verifier: new Ed25519Verifier() }, store);
  const marks = lenientMarks(new MarkFile(stateDirectory(options), network.group));
  const recorder = new MirrorClient({ trust, servers: [], marks });
  // The update is published, so the command must not fail. The next read meets the same problem.
  trust.onReceipt = (state) =>
    recorder
      .remember(state)
      .catch((error: Error) =>
        printStderr(
          `smalti: cannot record height ${state.height} as the newest seen: ${error.message}`,
        ),
      );
  return { trust, marks };
}

function suggestGenesisFlag(error: unknown): never {
  throw hasCode(error, "GENESIS_MISSING")
    ? new ConfigError("GENESIS_MISSING", `${messageOf(error)}, or pass its path with --genesis`)
    : error;
}

/** Ignores system errors: without the file, the next run fetches the hops (epoch-change proofs) again. */
function lenientHops(file: HopFile): HopFile["write"] {
  return (hops) =>
    file.write(hops).catch((error: NodeJS.ErrnoException) => {
      if (error.syscall === undefined) throw error;
    });
}

export function selectServers(options: CommonOptions, trust: Trust): readonly string[] {
  const { from, linked } = options;
  if (linked !== undefined && from === undefined) return serversFor(linked.mirror, trust.network);
  const servers = from ?? trust.network.writers.map((writer) => writer.http);
  const trimmed = servers.map((server) => server.replace(/\/+$/, ""));
  return linked === undefined ? trimmed : [...new Set([linked.mirror, ...trimmed])];
}

/** Whether to ask the writers for the time. Those that a link names may have addresses that mean nothing here. */
export function usesWritersClock({ linked }: CommonOptions, { network }: Trust): boolean {
  if (linked === undefined) return true;
  const servers = serversFor(linked.mirror, network);
  return network.writers.every(({ http }) => servers.includes(http.replace(/\/+$/, "")));
}

/** The servers to read from: by default also the host of the home directory, which may be the only one in reach. */
async function readingServers(options: CommonOptions, trust: Trust): Promise<readonly string[]> {
  const isChosen = (options.from ?? options.linked) !== undefined;
  const local = isChosen
    ? []
    : await new LocalHostFiles(homeDirectory(options), trust.network.group).urls();
  return [...new Set([...selectServers(options, trust), ...local])];
}

/** Advances to the newest epoch that a server proves, and asks its writers too. Returns whether any server responded. */
export async function advanceTrust(trust: EpochTrust, options: CommonOptions): Promise<boolean> {
  const asked = new Set<string>();
  const responded = new Set<string>();
  for (let hasResponse = false; ;) {
    const servers = await readingServers(options, trust);
    const chosen = selectServers(options, trust);
    // The local host does not count unless it is a writer: it may be cut off.
    hasResponse ||= chosen.some((server) => responded.has(server));
    if (servers.every((server) => asked.has(server))) return hasResponse;
    for (const server of servers) asked.add(server);
    // Any single server may be lagging or dishonest.
    await requestQuorum(servers, async (server, signal) => {
      await trust.advance(server, { timeoutMs: 3000, signal }).catch((error: unknown) => {
        // The first release has no epochs.
        if (!(error instanceof ServerError && error.status === 404)) throw error;
      });
      responded.add(server);
    });
    hasResponse ||= chosen.some((server) => responded.has(server));
  }
}

/** Creates a client that reports rejected servers on standard error. `prepare` runs before the servers are chosen. */
export async function openClient(
  options: CommonOptions,
  prepare?: (trust: EpochTrust) => Promise<unknown>,
): Promise<{ readonly trust: EpochTrust; readonly client: MirrorClient }> {
  const { trust, marks } = await loadClientState(options);
  const onLie = ({ server, detail }: Lie): void =>
    printStderr(`smalti: rejected ${server}: ${detail}`);
  const { maxAge: maxAgeS = Number.POSITIVE_INFINITY } = options;
  await prepare?.(trust);
  const servers = await readingServers(options, trust);
  const file = new ClockFile(stateDirectory(options), trust.network.group);
  const onWrong = (aheadMs: number): void =>
    printStderr(
      `smalti: the clock of this machine is ${Math.abs(Math.round(aheadMs / 1000))} s ${aheadMs > 0 ? "behind" : "ahead of"} the writers' clocks; using their time instead; see: smalti clock`,
    );
  const clock = usesWritersClock(options, trust)
    ? new WritersClock(trust, { file, onWrong })
    : undefined;
  const logWitnesses = await loadLogWitnessFlag(options.logWitnesses);
  const client = new MirrorClient({
    trust,
    servers,
    moreServers: () => selectServers(options, trust),
    onLie,
    onSlowServer: (server) => printStderr(`smalti: ${server} is slow; using another server`),
    marks,
    maxAgeS,
    clock,
    logWitnesses,
  });
  return { trust, client };
}

/** Returns the source of the key that the user chose: `--key`, or else SMALTI_KEY, which holds a key or names its file. */
export function chosenKey({ key }: CommonOptions): string | undefined {
  const value = process.env["SMALTI_KEY"];
  if (key !== undefined || value === undefined) return key;
  return existsSync(value) ? value : "env:SMALTI_KEY";
}

export async function loadRoleKey(options: CommonOptions, role: KeyRole): Promise<LoadedKey> {
  const home = homeDirectory(options);
  const candidates = [
    join(home, "config", "keys", `${role}.json`),
    join(home, "keys", `${role}.json`),
  ];
  return loadKeyFile(chosenKey(options) ?? firstExisting(candidates) ?? candidates[0] ?? "", role);
}
