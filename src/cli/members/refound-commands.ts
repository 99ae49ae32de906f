import { readFile, rm, writeFile } from "node:fs/promises";
import { resolve } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import type { Command } from "commander";
import { type EpochTrust, MarkFile } from "../../app/client/trees/index.ts";
import { loadConfig } from "../../app/host/config/index.ts";
import { algorithms, ConfigError } from "../../app/shared/genesis/index.ts";
import { askBytes, askFields, askJson, ServerError } from "../../app/shared/http/index.ts";
import { CodedError, limits } from "../../core/base/index.ts";
import { bytes, exactBytes, fields, list, natural, read, text } from "../../core/codec/index.ts";
import {
  configurationDigest,
  type JoinRequest,
  type Network,
  resized,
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
  serversOf,
  stateDirectory,
  withHome,
  withTrust,
} from "../lib/context.ts";
import { note, say, sayJson } from "../lib/output.ts";
import { type DeciderOptions, memberNamed, newestTrust, signersOf, withSigners } from "./change.ts";
import { requestIn } from "./join-request.ts";
import { secretsLostWith } from "./refound-losses.ts";
import { refoundTogether, type ShownBase } from "./refound-together.ts";

interface RefoundOptions extends DeciderOptions, Partial<CeremonyFlags> {
  readonly keep?: readonly string[];
  readonly out?: string;
  readonly sign?: string;
  readonly althoughAlive?: boolean;
}

/** Verbs for a network that has lost more writers for good than it tolerates. */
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
        "sign together with the other administrators, who run this at the same time: the key of each, and where its command listens",
      isNeeded: false,
    },
  )
    .option("--keep <writer...>", "writers of the lost committee to keep")
    .option("--out <file>", "file for the document that the other administrators sign")
    .option("--sign <file>", "sign the document that another administrator wrote")
    .option(
      "--although-alive",
      "go on even if a quorum of the committee answers; both sides will then stop",
    )
    .action(refound);
  withHome(
    epoch
      .command("resume")
      .description(
        "after a refounding stopped both sides: this running host belongs to the side to keep",
      ),
  ).action(resume);
  withTrust(
    epoch
      .command("accept")
      .description("accept a refounded network, although this client has seen newer states of it"),
  ).action(accept);
}

/** Forgets the newest state seen by this client, since the network was refounded from an older one. */
async function accept(options: CommonOptions): Promise<void> {
  const { network } = await newestTrust(options);
  const { path } = new MarkFile(stateDirectory(options), network.group);
  await rm(path, { force: true });
  say(`this client now accepts epoch ${network.epoch}, as the administrators refounded it`);
}

async function resume(options: CommonOptions): Promise<void> {
  const { admin } = await loadConfig(homeDirectory(options));
  await askJson(`http://${admin.listen}/epoch/resume`, { method: "POST" });
  say("this host orders again once a quorum of its committee resumes");
}

async function refound(files: readonly string[], options: RefoundOptions): Promise<void> {
  const trust = await newestTrust(options);
  const wire = await documentOf(files, { trust, keys: await signersOf(options), options });
  const said = readRefounding(trust, wire);
  if (!said.ok) throw new CodedError(said.error.code, said.error.detail);
  const { threshold } = trust.network.configuration;
  const missing = Math.max(0, threshold - said.value.signers.length);
  const file = resolve(
    options.out ?? options.sign ?? `epoch-${trust.network.epoch + 1}.refounding`,
  );
  await writeFile(file, wire);
  const { members } = said.value.refounding.configuration;
  const sources = { network: trust.network, servers: everybody(options, trust) };
  for (const loss of await secretsLostWith(members, sources)) note(loss);
  const told = missing > 0 ? [] : await announce(wire, trust, options);
  const { network: anew } = said.value;
  const isOrdering = anew !== undefined && options.althoughAlive !== true && (await takeOver(anew));
  if (options.output === "json") return sayJson({ file, missing, told });
  tellLoss(said.value.refounding, trust.network);
  if (missing > 0)
    return say(
      `${file} lacks ${missing} signature${missing === 1 ? "" : "s"}: smalti epoch refound --sign FILE --sign-with KEY`,
    );
  for (const { server, says } of told) say(`${server}: ${says}`);
  say(
    isOrdering
      ? "the new writers order; next: smalti member rotate-keys"
      : "next: start the new writers; once they order, run: smalti member rotate-keys",
  );
}

/** Time to wait until the new writers sign, and between two looks, milliseconds. */
const takeOverMs = { longest: 20_000, pause: 300 };

/**
 * Waits until the new writers that run have learnt of the refounding from their sources: commands that follow expect
 * them to sign. Returns whether a quorum does.
 */
async function takeOver(network: Network): Promise<boolean> {
  for (const startedMs = performance.now(); ; await sleep(takeOverMs.pause)) {
    const { answering, signing } = await rollCall(network);
    const isOver = performance.now() > startedMs + takeOverMs.longest;
    if (isOver || answering < network.quorum || signing.length === answering)
      return signing.length >= network.quorum;
  }
}

/** Asks the writers of an epoch whether they sign in it. Returns how many answer, and the names of those that do sign. */
async function rollCall({
  writers,
  epoch,
}: Network): Promise<{ readonly answering: number; readonly signing: readonly string[] }> {
  const answers = await Promise.all(
    writers.map(({ http }) =>
      askFields(`${http}/.smalti/status.json`, { timeoutMs: 3000 }).catch(() => undefined),
    ),
  );
  const signs = (i: number): boolean =>
    answers[i]?.["epoch"] === epoch && answers[i]["isSigning"] === true;
  return {
    answering: answers.filter((answer) => answer !== undefined).length,
    signing: writers.flatMap(({ name }, i) => (signs(i) ? [name] : [])),
  };
}

/** Warns of updates that may be lost. */
function tellLoss({ note: checkpoint }: Refounding, network: Network): void {
  const { size, leaseS } = certifiedIn(checkpoint, network);
  const at = new Date(leaseS * 1000).toISOString();
  note(
    `the network continues from leaf ${size}, which the lost committee last confirmed at ${at}. Updates that it acknowledged later are lost unless a server that was asked has them; their publishers have receipts, and can publish them again`,
  );
}

function certifiedIn(
  checkpoint: string,
  network: Network,
): { readonly size: number; readonly leaseS: number } {
  const anybody = { verify: () => true };
  const read_ = verifyLastCheckpoint({ network, verifier: anybody }, checkpoint);
  return read_.ok
    ? { size: read_.value.checkpoint.size, leaseS: read_.value.leaseS }
    : { size: 0, leaseS: 0 };
}

// ── the document ──

type Base = ShownBase["base"];

interface Signing {
  readonly trust: EpochTrust;
  readonly keys: readonly LoadedKey[];
  readonly options: RefoundOptions;
}

/** Makes the document, or takes that of another administrator, and signs it. */
async function documentOf(files: readonly string[], of: Signing): Promise<Uint8Array> {
  const { trust, keys, options } = of;
  if (options.with !== undefined) return together(files, of);
  if (options.at !== undefined || options.listen !== undefined)
    throw new ConfigError("USAGE", "--at and --listen need --with: the other administrators");
  const signers = keys.map(({ signer }) => signer);
  if (options.sign === undefined) {
    const make = await drafted(files, trust, options);
    const { base } = await newestBase(trust, options);
    return signRefounding(make(base, Date.now()), signers);
  }
  const signed = addRefoundingSignatures(new Uint8Array(await readFile(options.sign)), signers);
  if (signed.ok) return signed.value;
  throw new CodedError(signed.error.code, signed.error.detail);
}

/** Signs together with the other administrators. */
async function together(files: readonly string[], of: Signing): Promise<Uint8Array> {
  const { trust, options } = of;
  const [key, other] = of.keys;
  const { with: others, at, listen, round = 5 } = options;
  if (others === undefined || at === undefined || listen === undefined)
    throw new ConfigError("USAGE", "--with needs --at and --listen");
  if (key === undefined || other !== undefined || options.sign !== undefined)
    throw new ConfigError("USAGE", "--with takes one key after --sign-with, and no --sign");
  const make = await drafted(files, trust, options);
  const { configuration } = make(noBase, at);
  return refoundTogether(
    { trust, key, flags: { with: others, at, listen, round } },
    await newestBase(trust, options),
    {
      plan: { committee: configurationDigest(configuration) },
      read: (answer) => readBase(answer, trust.network),
      make,
    },
  );
}

const nothing = new Uint8Array(0);
const noBase: Base = { note: "", leafIndex: 0, leaf: nothing, hashes: [] };

/** Returns the newest certified checkpoint that any server has. Throws NO_HONEST_SERVER. */
async function newestBase(trust: EpochTrust, options: RefoundOptions): Promise<ShownBase> {
  const { network, verifier } = trust;
  const shown = await Promise.allSettled(
    everybody(options, trust).map((server) =>
      askBytes(`${server}/.smalti/v1/refounding`, 2 * limits.noteBytesMax, { timeoutMs: 5000 }),
    ),
  );
  let best: ({ readonly size: number } & ShownBase) | undefined;
  // The shortest first: a server may add lines that nobody needs, and the other administrators take no long answer.
  const answers = shown
    .flatMap((one) => (one.status === "fulfilled" ? [one.value] : []))
    .sort((a, b) => a.length - b.length);
  for (const answer of answers) {
    const base = readBase(answer, network);
    const certified = base && verifyLastCheckpoint({ network, verifier }, base.note);
    if (base === undefined || certified?.ok !== true) continue;
    const { size } = certified.value.checkpoint;
    if (size > (best?.size ?? -1)) best = { size, base, answer };
  }
  if (best !== undefined) return best;
  throw new CodedError(
    "NO_HONEST_SERVER",
    `no server shows a checkpoint that a quorum of epoch ${network.epoch} cosigned; name the remaining readers and writers with --from URL...`,
  );
}

function readBase(answer: Uint8Array, network: Network): Base | undefined {
  const base = read(
    answer,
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
    "answer",
  );
  return base.ok && base.value.epoch === network.epoch ? base.value : undefined;
}

/** Checks what is asked for. Returns how to make the document, given the state from which the network goes on. */
async function drafted(
  files: readonly string[],
  trust: EpochTrust,
  options: RefoundOptions,
): Promise<(base: Base, timeMs: number) => Refounding> {
  const { network } = trust;
  if (options.althoughAlive !== true) await refuseAlive(network);
  const joining: JoinRequest[] = [];
  for (const file of files) joining.push(await requestIn(file));
  const kept = (options.keep ?? []).map((name) => memberNamed(network.configuration.members, name));
  const members = [...kept, ...joining.map(({ member }) => member)];
  if (members.length === 0)
    throw new ConfigError(
      "USAGE",
      "the new committee is empty: pass the requests of new writers (smalti init --join), or --keep remaining ones",
    );
  const size = resized(network.configuration, members.length, algorithms);
  if (!size.ok) throw new CodedError(size.error.code, size.error.detail);
  const { administrators, threshold, lengthMs } = network.configuration;
  return (base, timeMs) => ({
    ...base,
    group: network.group,
    epoch: network.epoch,
    configuration: {
      ...{ epoch: network.epoch + 1, members, administrators, threshold, lengthMs },
      ...size.value,
    },
    joining,
    timeMs,
  });
}

/** Throws NOT_LOST if a quorum of the committee answers and signs. */
async function refuseAlive(network: Network): Promise<void> {
  const { signing } = await rollCall(network);
  if (signing.length < network.quorum) return;
  throw new CodedError(
    "NOT_LOST",
    `${signing.join(", ")} answer and sign: that is a quorum, so the committee is not lost; replace the others with smalti member replace, then smalti epoch end`,
  );
}

/** The servers named by the user, and the lost committee: remaining members may have newer states. */
function everybody(options: RefoundOptions, trust: EpochTrust): readonly string[] {
  const writers = trust.network.writers.map(({ http }) => http);
  return [...new Set([...serversOf(options, trust), ...writers])];
}

/** Sends the signed document to all these servers. Throws REFUSED if none accepts it. */
async function announce(
  wire: Uint8Array,
  trust: EpochTrust,
  options: RefoundOptions,
): Promise<readonly { readonly server: string; readonly says: string }[]> {
  const servers = everybody(options, trust);
  const headers = { "content-type": "application/octet-stream" };
  const body = Buffer.from(wire);
  const told = servers.map(async (server) => {
    const url = `${server}/.smalti/v1/refounding`;
    const says = await askJson(url, { method: "POST", headers, body, timeoutMs: 5000 }).then(
      () => "accepts it",
      (error: unknown) =>
        error instanceof ServerError ? `refuses: ${error.message}` : "no answer",
    );
    return { server, says };
  });
  const all = await Promise.all(told);
  if (all.some(({ says }) => says === "accepts it")) return all;
  throw new CodedError(
    "REFUSED",
    `no server accepts the refounding: ${all.map(({ server, says }) => `${server}: ${says}`).join("; ")}`,
  );
}
