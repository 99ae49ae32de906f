// The operator's choices for one host. They are files in its home, so the host need not be running.

import { stat } from "node:fs/promises";
import { join } from "node:path";
import { AbsentError, NoticeBoard } from "../../app/client/verify/index.ts";
import { homeOf, loadConfig } from "../../app/host/config/index.ts";
import { OperatorChoices } from "../../app/host/takedown/index.ts";
import { applyTakedownsEndpoint } from "../../app/shared/api/index.ts";
import { ConfigError } from "../../app/shared/genesis/index.ts";
import type { Digest } from "../../core/base/index.ts";
import { CodedError, hasCode } from "../../core/base/index.ts";
import { isInForce } from "../../core/mirror/index.ts";
import { lockDirectory, unlessAbsent } from "../../io/files/index.ts";
import { callAdminPort } from "../lib/admin-port.ts";
import { pc } from "../lib/colours.ts";
import { type CommonOptions, homeDirectory, openClient } from "../lib/context.ts";
import { printJson, printLine } from "../lib/output.ts";
import {
  digestTarget,
  pathTarget,
  requireReason,
  type TakedownOptions,
} from "./takedown-target.ts";

/** A host may have to search all its trees for other uses of the content, milliseconds. */
const timeoutMs = 3_600_000;

/** Loads the choices of the host in the home directory. Throws CONFIG_*. */
export async function loadChoices(options: CommonOptions): Promise<OperatorChoices> {
  const directory = homeDirectory(options);
  return OperatorChoices.load(homeOf(directory), await loadConfig(directory));
}

async function contentOf(argument: string, options: TakedownOptions): Promise<Digest> {
  const target = digestTarget(argument, options);
  if (target !== undefined) return target.content;
  const { client } = await openClient(options);
  const newest = await client.newestHead();
  return (await pathTarget(argument, { client, newest }, options)).content;
}

/** `smalti takedown --local TARGET`. */
export async function takeDownLocally(argument: string, options: TakedownOptions): Promise<void> {
  const reason = requireReason(options);
  const choices = await loadChoices(options);
  const content = await contentOf(argument, options);
  await apply({ content, done: "taken down" }, () => choices.takeDown(content, reason), options);
}

/** `smalti takedown lift --local TARGET`. */
export async function liftLocally(argument: string, options: TakedownOptions): Promise<void> {
  if (options.reason !== undefined)
    throw new ConfigError("USAGE", "lifting a local takedown leaves no record; omit --reason");
  const choices = await loadChoices(options);
  const content = await contentOf(argument, options);
  if (!choices.local.has(content)) {
    // An earlier lift may not have reached the host.
    if (options.dryRun !== true) await notifyHost(options);
    throw new AbsentError(
      `this host has no local takedown of ${argument}; see: smalti takedown ls`,
    );
  }
  await apply({ content, done: "lifted" }, () => choices.lift(content), options);
}

/** `smalti takedown accept NUMBER`. */
export async function acceptNotice(number: number, options: CommonOptions): Promise<void> {
  const choices = await loadChoices(options);
  if (choices.mode !== "review")
    throw new ConfigError(
      "USAGE",
      `this host is set to ${choices.mode} all notices; to decide on each, set [takedowns] notices = "review"`,
    );
  const { client } = await openClient(options);
  const board = await NoticeBoard.open(client, await client.newestHead());
  const notice = (await board.all()).find((one) => one.number === number && isInForce(one));
  if (notice === undefined)
    throw new AbsentError(`no takedown ${number} is in force; see: smalti takedown ls`);
  await apply(
    { content: notice.content, done: "taken down" },
    () => choices.accept(notice),
    options,
  );
}

async function apply(
  { content, done }: { readonly content: Digest; readonly done: string },
  save: () => Promise<void>,
  options: TakedownOptions,
): Promise<void> {
  const isDry = options.dryRun === true;
  const isApplied = !isDry && (await save().then(() => notifyHost(options)));
  if (options.output === "json") return printJson({ sha256: content, isDry, isApplied });
  printLine(`${isDry ? `would be ${done}` : pc.green(done)} on this host: sha256 ${content}`);
  if (!isDry && !isApplied) printLine("the host is not running; this takes effect when it starts");
}

/** Returns false if the host is not running. */
async function notifyHost(options: CommonOptions): Promise<boolean> {
  try {
    await callAdminPort(options, applyTakedownsEndpoint, { timeoutMs });
    return true;
  } catch (error) {
    if (!hasCode(error, "ECONNREFUSED", "OTHER_HOST")) throw error;
    if (!(await isInUse(options))) return false;
    throw new CodedError(
      "IDENTITY_IN_USE",
      "this is recorded, but the host is running and cannot be reached from here, so it has no effect yet; restart the host, or run this command where it runs (docker exec, kubectl exec)",
    );
  }
}

/** Whether a process has locked the data directory, perhaps in another container. */
async function isInUse(options: CommonOptions): Promise<boolean> {
  const directory = homeDirectory(options);
  const { dataDirectory } = homeOf(directory, await loadConfig(directory));
  if ((await unlessAbsent(join(dataDirectory, "lock"), stat)) === undefined) return false;
  const lock = await lockDirectory(dataDirectory);
  await lock?.release();
  return lock === undefined;
}
