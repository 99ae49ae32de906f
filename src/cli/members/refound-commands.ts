import { existsSync } from "node:fs";
import { readFile, rm, writeFile } from "node:fs/promises";
import { resolve } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import type { Command } from "commander";
import { type EpochTrust, MarkFile } from "../../app/client/trees/index.ts";
import { loadConfig } from "../../app/host/config/index.ts";
import {
  call,
  refoundEndpoint,
  refoundingBaseEndpoint,
  resumeEpochEndpoint,
  statusEndpoint,
} from "../../app/shared/api/index.ts";
import { algorithms, ConfigError } from "../../app/shared/genesis/index.ts";
import { ServerError } from "../../app/shared/http/index.ts";
import { CodedError, limits } from "../../core/base/index.ts";
import { bytes, exactBytes, fields, list, natural, read, text } from "../../core/codec/index.ts";
import {
  configurationDigest,
  type JoinRequest,
  type Network,
  resizeCommittee,
} from "../../core/committee/index.ts";
import {
  addRefoundingSignatures,
  type Refounding,
  readRefounding,
  signRefounding,
  verifyLastCheckpoint,
} from "../../core/proof/index.ts";
import type { LoadedKey } from "../../io/files/index.ts";
import { type CeremonyFlags, withCeremony } from "../hosts/ceremony-flags.ts";
import {
  type CommonOptions,
  homeDirectory,
  selectServers,
  stateDirectory,
  withHome,
  withTrust,
} from "../lib/context.ts";
import { printJson, printLine, printStderr } from "../lib/output.ts";
import {
  findMember,
  loadAdministratorKeys,
  loadNewestTrust,
  type SignerOptions,
  withSigners,
} from "./change.ts";
import { readJoinRequestFile } from "./join-request.ts";
import { type ReportedBase, refoundInCeremony } from "./refound-ceremony.ts";
import { secretsLostWith } from "./refound-losses.ts";

interface RefoundOptions extends SignerOptions, Partial<CeremonyFlags> {
  readonly keep?: readonly string[];
  readonly out?: string;
  readonly sign?: string;
  readonly althoughAlive?: boolean;
}

/** Commands for disaster recovery: the network has permanently lost more writers than it tolerates. */
export function refoundCommand(epoch: Command): void {
  withCeremony(
    withSigners(
      epoch
        .command("refound [request...]")
        .description(
          "replace a lost committee: continue with new writers from the newest state that any server can prove",
        ),
    ),
    {
      others:
        "sign in a ceremony that all administrators run at the same time; for each of the others: the public key, and the URL of its --listen address",
      isNeeded: false,
    },
  )
    .option("--keep <writer...>", "writers of the lost committee to keep")
    .option("--out <file>", "file for the document that the other administrators sign")
    .option("--sign <file>", "sign the document that another administrator wrote")
    .option(
      "--although-alive",
      "continue even if a quorum of the old committee responds; both committees will then halt",
    )
    .action(refound);
  withHome(
    epoch
      .command("resume")
      .description(
        "resume this running host after a refounding halted both committees; run it on the side to keep",
      ),
  ).action(resume);
  withTrust(
    epoch
      .command("accept")
      .description("make this client accept a refounded network, even if it has seen newer states"),
  ).action(accept);
}

/** Forgets the newest state seen by this client, since the network was refounded from an older one. */
async function accept(options: CommonOptions): Promise<void> {
  const { network } = await loadNewestTrust(options);
  const { path } = new MarkFile(stateDirectory(options), network.group);
  await rm(path, { force: true });
  printLine(`this client now accepts epoch ${network.epoch}, as the administrators refounded it`);
}

async function resume(options: CommonOptions): Promise<void> {
  const { admin } = await loadConfig(homeDirectory(options));
  await call(`http://${admin.listen}`, resumeEpochEndpoint, {});
  printLine("this host takes part in consensus again once a quorum of its committee resumes");
}

async function refound(files: readonly string[], options: RefoundOptions): Promise<void> {
  const trust = await loadNewestTrust(options);
  const wire = await signDocument(files, {
    trust,
    keys: await loadAdministratorKeys(options),
    options,
  });
  const parsed = readRefounding(trust, wire);
  if (!parsed.ok) throw new CodedError(parsed.error.code, parsed.error.detail);
  const { threshold } = trust.network.configuration;
  const missing = Math.max(0, threshold - parsed.value.signers.length);
  const file = documentFile(trust, options);
  await writeFile(file, wire);
  const { members } = parsed.value.refounding.configuration;
  const sources = { network: trust.network, servers: allServers(options, trust) };
  for (const loss of await secretsLostWith(members, sources)) printStderr(loss);
  const deliveries = missing > 0 ? [] : await announce(wire, trust, options);
  const { network: refounded } = parsed.value;
  const isOrdering =
    refounded !== undefined && options.althoughAlive !== true && (await awaitNewWriters(refounded));
  if (options.output === "json") return printJson({ file, missing, told: deliveries });
  warnOfLostUpdates(parsed.value.refounding, trust.network);
  if (missing > 0)
    return printLine(
      `${file} needs ${missing} more signature${missing === 1 ? "" : "s"}: smalti epoch refound --sign FILE --sign-with KEY`,
    );
  for (const { server, says: result } of deliveries) printLine(`${server}: ${result}`);
  printLine(
    isOrdering
      ? "the new writers are running consensus; next: smalti member rotate-keys"
      : "next: start the new writers; once they are signing, run: smalti member rotate-keys",
  );
}

/** How long to wait for the new writers to sign, and the poll interval, milliseconds. */
const newWritersMs = { longest: 20_000, pause: 300 };

/**
 * Waits until the running new writers have learnt of the refounding from their sources, since later commands expect
 * them to sign. Returns whether a quorum signs.
 */
async function awaitNewWriters(network: Network): Promise<boolean> {
  for (const startedMs = performance.now(); ; await sleep(newWritersMs.pause)) {
    const { responding, signing } = await pollWriters(network);
    const isOver = performance.now() > startedMs + newWritersMs.longest;
    if (isOver || responding < network.quorum || signing.length === responding)
      return signing.length >= network.quorum;
  }
}

/**
 * Queries the status of an epoch's writers. Returns how many respond, and the names of those that sign in this epoch.
 */
async function pollWriters({
  writers,
  epoch,
}: Network): Promise<{ readonly responding: number; readonly signing: readonly string[] }> {
  const responses = await Promise.all(
    writers.map(({ http }) =>
      call(http, statusEndpoint, {}, { timeoutMs: 3000 }).catch(() => undefined),
    ),
  );
  const signs = (i: number): boolean =>
    responses[i]?.epoch === epoch && responses[i].isSigning === true;
  return {
    responding: responses.filter((response) => response !== undefined).length,
    signing: writers.flatMap(({ name }, i) => (signs(i) ? [name] : [])),
  };
}

/** Warns of updates that may be lost. */
function warnOfLostUpdates({ note: checkpoint }: Refounding, network: Network): void {
  const { size, leaseS } = readCheckpoint(checkpoint, network);
  const at = new Date(leaseS * 1000).toISOString();
  printStderr(
    `the network continues from leaf ${size}, which the lost committee last confirmed at ${at}. Updates that it acknowledged later are lost unless one of the queried servers has them; their publishers have receipts, and can publish them again`,
  );
}

function readCheckpoint(
  checkpoint: string,
  network: Network,
): { readonly size: number; readonly leaseS: number } {
  const acceptAll = { verify: () => true };
  const parsed = verifyLastCheckpoint({ network, verifier: acceptAll }, checkpoint);
  return parsed.ok
    ? { size: parsed.value.checkpoint.size, leaseS: parsed.value.leaseS }
    : { size: 0, leaseS: 0 };
}

// ── the document ──

type BaseState = ReportedBase["base"];

interface SigningContext {
  readonly trust: EpochTrust;
  readonly keys: readonly LoadedKey[];
  readonly options: RefoundOptions;
}

/** Creates the refounding document, or reads that of another administrator, and signs it. */
async function signDocument(
  files: readonly string[],
  context: SigningContext,
): Promise<Uint8Array> {
  const { trust, keys, options } = context;
  if (options.with !== undefined) return signInCeremony(files, context);
  if (options.at !== undefined || options.listen !== undefined)
    throw new ConfigError(
      "USAGE",
      "--at and --listen need --with, which lists the other administrators",
    );
  const signers = keys.map(({ signer }) => signer);
  if (options.sign === undefined) {
    const make = await prepareDraft(files, trust, options);
    const { base } = await fetchNewestBase(trust, options);
    const draft = make(base, Date.now());
    const earlier = await earlierDocument(draft, context);
    return earlier === undefined
      ? signRefounding(draft, signers)
      : withSignatures(earlier, signers);
  }
  return withSignatures(await readFile(options.sign), signers);
}

function withSignatures(wire: Uint8Array, signers: readonly LoadedKey["signer"][]): Uint8Array {
  const signed = addRefoundingSignatures(new Uint8Array(wire), signers);
  if (signed.ok) return signed.value;
  throw new CodedError(signed.error.code, signed.error.detail);
}

function documentFile({ network }: EpochTrust, { out, sign }: RefoundOptions): string {
  return resolve(out ?? sign ?? `epoch-${network.epoch + 1}.refounding`);
}

/** Returns the document of an earlier run, if it does what the draft would. Hosts that get two documents diverge. */
async function earlierDocument(
  draft: Refounding,
  { trust, options }: SigningContext,
): Promise<Uint8Array | undefined> {
  const file = documentFile(trust, options);
  if (!existsSync(file)) return undefined;
  const wire = new Uint8Array(await readFile(file));
  const earlier = readRefounding(trust, wire);
  if (!earlier.ok) return undefined;
  const { configuration, leafIndex } = earlier.value.refounding;
  const isSame = configurationDigest(configuration) === configurationDigest(draft.configuration);
  if (isSame && leafIndex >= draft.leafIndex) return wire;
  if (earlier.value.network !== undefined)
    printStderr(
      `this replaces another refounding in ${file}: remove the data directory of every host that accepted that one`,
    );
  return undefined;
}

/** Signs the document in a ceremony with the other administrators. */
async function signInCeremony(
  files: readonly string[],
  context: SigningContext,
): Promise<Uint8Array> {
  const { trust, options } = context;
  const [key, other] = context.keys;
  const { with: others, at, listen, round = 5 } = options;
  if (others === undefined || at === undefined || listen === undefined)
    throw new ConfigError("USAGE", "--with needs --at and --listen");
  if (key === undefined || other !== undefined || options.sign !== undefined)
    throw new ConfigError("USAGE", "--with takes one key after --sign-with, and no --sign");
  const make = await prepareDraft(files, trust, options);
  const { configuration } = make(noBase, at);
  return refoundInCeremony(
    { trust, key, flags: { with: others, at, listen, round } },
    await fetchNewestBase(trust, options),
    {
      plan: { committee: configurationDigest(configuration) },
      read: (response) => readBase(response, trust.network),
      make,
    },
  );
}

const empty = new Uint8Array(0);
const noBase: BaseState = { note: "", leafIndex: 0, leaf: empty, hashes: [] };

/** Returns the newest certified checkpoint that any server has. Throws NO_HONEST_SERVER. */
async function fetchNewestBase(trust: EpochTrust, options: RefoundOptions): Promise<ReportedBase> {
  const { network, verifier } = trust;
  const results = await Promise.allSettled(
    allServers(options, trust).map((server) =>
      call(server, refoundingBaseEndpoint, {}, { timeoutMs: 5000 }),
    ),
  );
  let best: ({ readonly size: number } & ReportedBase) | undefined;
  // Shortest first: a server may pad its response with needless lines, and the ceremony limits the size of a value.
  const responses = results
    .flatMap((result) => (result.status === "fulfilled" ? [result.value] : []))
    .sort((a, b) => a.length - b.length);
  for (const response of responses) {
    const base = readBase(response, network);
    const certified = base && verifyLastCheckpoint({ network, verifier }, base.note);
    if (base === undefined || certified?.ok !== true) continue;
    const { size } = certified.value.checkpoint;
    if (size > (best?.size ?? -1)) best = { size, base, response };
  }
  if (best !== undefined) return best;
  throw new CodedError(
    "NO_HONEST_SERVER",
    `no server has a checkpoint that a quorum of epoch ${network.epoch} cosigned; list the remaining readers and writers with --from URL...`,
  );
}

function readBase(response: Uint8Array, network: Network): BaseState | undefined {
  const base = read(
    response,
    (value, what) => {
      const [epoch, checkpoint, leafIndex, leaf, hashes] = fields(5)(value, what);
      return {
        epoch: natural()(epoch, what),
        note: text(limits.noteBytesMax)(checkpoint, what),
        leafIndex: natural()(leafIndex, what),
        leaf: bytes(256)(leaf, what),
        hashes: list(exactBytes(32), 64)(hashes, what),
      };
    },
    "response",
  );
  return base.ok && base.value.epoch === network.epoch ? base.value : undefined;
}

/**
 * Validates the arguments. Returns a function that builds the document from the state at which the network continues.
 */
async function prepareDraft(
  files: readonly string[],
  trust: EpochTrust,
  options: RefoundOptions,
): Promise<(base: BaseState, timeMs: number) => Refounding> {
  const { network } = trust;
  if (options.althoughAlive !== true) await refuseAlive(network);
  const joining: JoinRequest[] = [];
  for (const file of files) joining.push(await readJoinRequestFile(file));
  const kept = (options.keep ?? []).map((name) => findMember(network.configuration.members, name));
  const members = [...kept, ...joining.map(({ member }) => member)];
  if (members.length === 0)
    throw new ConfigError(
      "USAGE",
      "the new committee is empty: pass the requests of new writers (smalti init --join URL), or --keep remaining ones",
    );
  const size = resizeCommittee(network.configuration, members.length, algorithms);
  if (!size.ok) throw new CodedError(size.error.code, size.error.detail);
  const { administrators, threshold, lengthMs } = network.configuration;
  return (base, timeMs) => ({
    ...base,
    group: network.group,
    epoch: network.epoch,
    configuration: {
      epoch: network.epoch + 1,
      members,
      administrators,
      threshold,
      lengthMs,
      ...size.value,
    },
    joining,
    timeMs,
  });
}

/** Throws NOT_LOST if a quorum of the committee responds and signs. */
async function refuseAlive(network: Network): Promise<void> {
  const { signing } = await pollWriters(network);
  if (signing.length < network.quorum) return;
  throw new CodedError(
    "NOT_LOST",
    `${signing.join(", ")} respond and sign: that is a quorum, so the committee is not lost; replace the others with smalti member replace WRITER REQUEST, then smalti epoch end`,
  );
}

/** The servers named by the user, and the lost committee: remaining members may have newer states. */
function allServers(options: RefoundOptions, trust: EpochTrust): readonly string[] {
  const writers = trust.network.writers.map(({ http }) => http);
  return [...new Set([...selectServers(options, trust), ...writers])];
}

/** Sends the signed document to all these servers. Throws REFUSED if none accepts it. */
async function announce(
  wire: Uint8Array,
  trust: EpochTrust,
  options: RefoundOptions,
): Promise<readonly { readonly server: string; readonly says: string }[]> {
  const servers = allServers(options, trust);
  const body = Buffer.from(wire);
  const deliveries = servers.map(async (server) => {
    const result = await call(server, refoundEndpoint, {}, { body, timeoutMs: 5000 }).then(
      () => "accepts it",
      (error: unknown) =>
        error instanceof ServerError ? `refuses: ${error.message}` : "no answer",
    );
    return { server, says: result };
  });
  const all = await Promise.all(deliveries);
  if (all.some(({ says }) => says === "accepts it")) return all;
  throw new CodedError(
    "REFUSED",
    `no server accepts the refounding: ${all.map(({ server, says }) => `${server}: ${says}`).join("; ")}`,
  );
}
