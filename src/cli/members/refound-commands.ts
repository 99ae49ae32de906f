import { existsSync } from "node:fs";
import { rm, writeFile } from "node:fs/promises";
import { setTimeout as sleep } from "node:timers/promises";
import type { Command } from "commander";
import {
  advanceByAll,
  type EpochTrust,
  HopFile,
  MarkFile,
  MirrorClient,
} from "../../app/client/verify/index.ts";
import { call, refoundEndpoint, resumeEpochEndpoint } from "../../app/shared/api/index.ts";
import { ServerError } from "../../app/shared/http/index.ts";
import { CodedError, hasCode } from "../../core/base/index.ts";
import { type Network, refoundingsOf } from "../../core/committee/index.ts";
import type { CertifiedCheckpoint } from "../../core/crypto/index.ts";
import { readRefounding, verifyCertified } from "../../core/proof/index.ts";
import { withCeremony } from "../hosts/ceremony-flags.ts";
import { callAdminPort } from "../lib/admin-port.ts";
import {
  type CommonOptions,
  loadTrust,
  selectServers,
  stateDirectory,
  withHome,
  withTrust,
} from "../lib/context.ts";
import { loadNewestTrust } from "../lib/newest-trust.ts";
import { printJson, printLine, printStderr } from "../lib/output.ts";
import { loadAdministratorKeys, withSigners } from "../lib/signers.ts";
import { appliedDocument, documentFile, signDocument } from "./refound-document.ts";
import { allServers, pollWriters, type RefoundOptions } from "./refound-draft.ts";
import { secretsLostWith } from "./refound-losses.ts";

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
    .option(
      "--sign <file>",
      "sign the document that another administrator wrote, if it has the writers that the requests and --keep name",
    )
    .option(
      "--yes",
      "with --sign: do not ask before trusting the author with what cannot be checked",
    )
    .option(
      "--although-alive",
      "continue even if a quorum of the old committee responds; both committees may then halt",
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
  const trust = await loadNewestTrust(options, { mayBeStale: true });
  const { network } = trust;
  const marks = new MarkFile(stateDirectory(options), network.group);
  const client = new MirrorClient({ trust, servers: selectServers(options, trust) });
  await client.newestHead().catch((error: unknown) => {
    if (!hasCode(error, "VERIFICATION_FAILED")) return;
    throw new CodedError(
      "VERIFICATION_FAILED",
      `the servers do not continue epoch ${network.epoch} as this client knows it. If the administrators confirm that they refounded from an earlier epoch, remove ${new HopFile(stateDirectory(options), network.group).path} and run this command again`,
    );
  });
  const mark = await marks.read().catch(() => undefined);
  if (mark && [mark, mark.receipt ?? mark].every(({ note }) => verifyCertified(trust, note).ok))
    return printLine(
      `nothing to accept: up to epoch ${network.epoch}, the newest that the servers show, no state that this client has seen is lost`,
    );
  if (refoundingsOf(network).length === 0 && !existsSync(marks.path))
    return printLine("nothing to accept: no server has shown this client a refounding");
  await rm(marks.path, { force: true });
  printLine(`this client now accepts epoch ${network.epoch}, as the administrators refounded it`);
}

async function resume(options: CommonOptions): Promise<void> {
  await callAdminPort(options, resumeEpochEndpoint);
  printLine("this host takes part in consensus again once a quorum of its committee resumes");
}

async function refound(files: readonly string[], options: RefoundOptions): Promise<void> {
  const trust = await loadTrust(options);
  await advanceByAll(trust, selectServers(options, trust));
  const keys = await loadAdministratorKeys(options);
  const applied = await appliedDocument(files, { trust, options });
  const wire = applied?.wire ?? (await signDocument(files, { trust, keys, options }));
  const lost = { network: applied?.lost ?? trust.network, verifier: trust.verifier };
  const parsed = readRefounding(lost, wire);
  if (!parsed.ok) throw new CodedError(parsed.error.code, parsed.error.detail);
  const { threshold } = lost.network.configuration;
  const missing = Math.max(0, threshold - parsed.value.signers.length);
  const file = documentFile(lost, options);
  await writeFile(file, wire);
  const { members } = parsed.value.refounding.configuration;
  const sources = { network: trust.network, servers: allServers(options, trust) };
  for (const loss of await secretsLostWith(members, sources)) printStderr(loss);
  const deliveries = missing > 0 ? [] : await announce(wire, trust, options);
  const { network: refounded } = parsed.value;
  const isOrdering =
    refounded !== undefined && options.althoughAlive !== true && (await awaitNewWriters(refounded));
  if (options.output === "json") return printJson({ file, missing, told: deliveries });
  warnOfLostUpdates(parsed.value.from.certified);
  if (missing > 0)
    return printLine(
      `${file} needs ${missing} more signature${missing === 1 ? "" : "s"}: smalti epoch refound --sign FILE --sign-with KEY, with the same requests and --keep`,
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
    const { responding, signing, behind } = await pollWriters(network);
    const isOver = performance.now() > startedMs + newWritersMs.longest;
    const isReady = signing.length === responding && behind.length === 0;
    if (!isOver && !isReady && responding >= network.quorum) continue;
    if (isOver && !isReady)
      printStderr(
        "warning: not all new writers have the newest state yet, and they serve no later update until they do. Keep all remaining hosts running. If their heights do not rise (smalti status), add the remaining hosts to [sync] from, and restart them",
      );
    return signing.length >= network.quorum;
  }
}

/** Warns of updates that may be lost. */
function warnOfLostUpdates({ checkpoint: { size }, leaseS }: CertifiedCheckpoint): void {
  const at = new Date(leaseS * 1000).toISOString();
  printStderr(
    `the network continues from leaf ${size}, which the lost committee last confirmed at ${at}. Updates that it acknowledged later are lost unless one of the queried servers has them; their publishers have receipts, and can publish them again`,
  );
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
