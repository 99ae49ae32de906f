import { certifiedPolicy, fetchRuleContext, submitNotice } from "../../app/client/publish/index.ts";
import { findListedCopies, findVersions } from "../../app/client/repository/index.ts";
import { AbsentError, type MirrorClient, NoticeBoard } from "../../app/client/verify/index.ts";
import { splitTarget } from "../../app/client/view/index.ts";
import { CodedError, type Digest } from "../../core/base/index.ts";
import {
  isInForce,
  MirroredSet,
  type Notice,
  type Policy,
  releasedTreeName,
  type Takedown,
  takedownHistoryFault,
  takedownSignersFault,
  writablePatterns,
} from "../../core/mirror/index.ts";
import type { Trust, VerifiedHead } from "../../core/proof/index.ts";
import { pc } from "../lib/colours.ts";
import { openClient } from "../lib/context.ts";
import { printJson, printLine } from "../lib/output.ts";
import {
  loadSigningKeys,
  type SigningKeys,
  type Subject,
  scopeText,
  signNotice,
  writeProposal,
} from "./notice-signers.ts";
import { removePackages } from "./remove-packages.ts";
import type { TakedownTarget } from "./takedown-target.ts";
import { digestTarget, pathTarget, type TakedownOptions } from "./takedown-target.ts";
import { printWhatRemains } from "./what-remains.ts";

/** The verified newest state, and the keys that sign. */
interface Context {
  readonly trust: Trust;
  readonly client: MirrorClient;
  readonly newest: VerifiedHead;
  readonly policy: Policy;
  readonly board: NoticeBoard;
  readonly keys: SigningKeys;
}

async function openContext(options: TakedownOptions): Promise<Context> {
  const keys = await loadSigningKeys(options);
  const { trust, client } = await openClient(options);
  const newest = await client.newestHead();
  const certified = await certifiedPolicy(trust, client.servers);
  if (certified === undefined)
    throw new CodedError("NO_SERVER", "no server proves the policy; see: smalti status");
  // The newest certified state may be from before the present epoch.
  const policy = { ...certified, administrators: trust.network.configuration.administrators };
  return { trust, client, newest, policy, keys, board: await NoticeBoard.open(client, newest) };
}

const isAdministrator = ({ keys: [key] }: Context): boolean => key.role === "administrator";

/** `smalti takedown TARGET`. */
export async function takeDown(argument: string, options: TakedownOptions): Promise<void> {
  const context = await openContext(options);
  const { client, newest: head } = context;
  const { tree, path } = splitTarget(argument.replace(/\/$/, ""));
  const versions =
    options.height === undefined ? await findVersions({ client, head, tree }, path) : [];
  if (versions.length > 1 && options.proposal !== undefined)
    throw new CodedError(
      "USAGE",
      "a proposal holds one notice; name each file of the package, or add the keys with --sign-with",
    );
  const targets =
    versions.length > 0
      ? versions
      : [digestTarget(argument, options) ?? (await pathTarget(argument, context, options))];
  const results: NoticeResult[] = [];
  for (const target of targets)
    results.push(
      await takeDownFile({ content: target.content, path: target.path }, context, options),
    );
  if (options.output === "json")
    printJson(versions.every((one) => one.path === argument) ? results[0] : results);
  const paths = new Set(versions.flatMap((one) => (one.isPresent ? one.path : [])));
  for (const { sha256, trees } of results)
    for (const twin of await findListedCopies({ client, head }, sha256, trees)) paths.add(twin);
  await removePackages([...paths], context.keys, options);
}

/** Returns the result as JSON shows it. */
async function takeDownFile(
  target: TakedownTarget,
  context: Context,
  options: TakedownOptions,
): Promise<NoticeResult> {
  const trees = isAdministrator(context) ? [] : publisherScope(context, target.path);
  const subject = { ...target, trees, lifts: 0 };
  const existing = (await context.board.about(target.content)).find(
    (notice) => isInForce(notice) && JSON.stringify(notice.trees) === JSON.stringify(trees),
  );
  const number = existing?.number ?? (await order(subject, context, options));
  if (options.output === "json") return resultOf(subject, number);
  const what = `${target.path || "the content"} (sha256 ${target.content}) ${scopeText(trees)}`;
  if (number === undefined) printLine(`would take down ${what}`);
  else
    printLine(
      `${pc.green(`${existing ? "already " : ""}taken down`)} by notice ${number}: ${what}`,
    );
  await printWhatRemains(context.client, subject);
  return resultOf(subject, number);
}

/** Returns what a publisher may write of the tree of a path or, without a path, of all trees. */
function publisherScope(
  { policy, newest, keys: [key] }: Context,
  treePath: string,
): readonly string[] {
  const patterns = writablePatterns(policy, key.publicKey, newest.tsMs);
  const { tree: named, path } = splitTarget(treePath);
  const tree = releasedTreeName(named);
  const granted = new MirroredSet(patterns);
  if (patterns.length === 0 || (treePath !== "" && !granted.has(tree, path)))
    throw new CodedError(
      "NOT_PERMITTED",
      `the key ${key.publicKey.slice(0, 16)}… may not write ${treePath || "any tree"}; use the key of the file's publisher or of an administrator, or --local on your own host`,
    );
  if (treePath === "") return patterns;
  return granted.has(tree, "") ? [tree] : patterns.filter((one) => one.startsWith(`${tree}/`));
}

/** `smalti takedown lift TARGET`. */
export async function liftNotices(argument: string, options: TakedownOptions): Promise<void> {
  const context = await openContext(options);
  const [lifted, ...others] = (await findNotices(argument, context, options)).filter(isInForce);
  if (lifted === undefined)
    throw new AbsentError(`no takedown of ${argument} is in force; see: smalti takedown ls`);
  if (others.length > 0)
    throw new CodedError(
      "USAGE",
      `the notices ${[lifted, ...others].map(({ number }) => number).join(", ")} apply to ${argument}; lift each by its number`,
    );
  const { content, path, number: lifts } = lifted;
  const subject = { content, path, lifts, trees: isAdministrator(context) ? [] : lifted.trees };
  const number = await order(subject, context, options);
  if (options.output === "json") return printJson(resultOf(subject, number));
  if (number === undefined) return printLine(`would lift notice ${lifts}: ${path || content}`);
  printLine(`${pc.green("lifted")} notice ${lifts} by notice ${number}: ${path || content}`);
  printLine(
    "if every host has erased the content, let a writer find that (smalti fsck), and upload it again: smalti publish DIR TREE --checksum",
  );
}

async function findNotices(
  argument: string,
  context: Context,
  options: TakedownOptions,
): Promise<readonly Notice[]> {
  const { board } = context;
  if (/^\d{1,15}$/.test(argument))
    return (await board.all()).filter(({ number }) => number === Number(argument));
  const byDigest = digestTarget(argument, options);
  if (byDigest !== undefined) return board.about(byDigest.content);
  const { path, content } = await pathTarget(argument, context, options);
  return board.covering(path, content);
}

/** Returns the number of the new notice; `undefined` in a dry run. */
async function order(
  subject: Subject,
  context: Context,
  options: TakedownOptions,
): Promise<number | undefined> {
  const { trust, client, policy, newest, board } = context;
  const notice = await signNotice(subject, context, options);
  const { threshold } = trust.network.configuration;
  const authorities = {
    policy,
    threshold,
    ...(await fetchRuleContext(trust, client.servers)),
    tsMs: newest.tsMs,
    verifier: trust.verifier,
  };
  const fault =
    takedownHistoryFault(notice.record, await board.about(subject.content)) ??
    takedownSignersFault(notice, authorities);
  if (fault?.code === "TOO_FEW_SIGNATURES")
    throw new CodedError(fault.code, `${fault.detail}; ${await passOn(notice, options)}`);
  if (fault !== undefined) throw new CodedError(fault.code, fault.detail);
  if (options.dryRun === true) return undefined;
  const { height, state } = (await submitNotice(trust, client.servers, notice)).verified;
  // The client remembers the notices that it reads. The takedown is decided, whether or not that works.
  await NoticeBoard.open(client, state).catch(() => undefined);
  if ((await board.about(subject.content)).every(({ id }) => id !== notice.id)) return height;
  throw new CodedError(
    "USAGE",
    `${options.proposal} has already become notice ${height}; choose another file for a new proposal`,
  );
}

/** Saves an incomplete notice if the options say where. Returns the next step. */
async function passOn(notice: Takedown, { proposal, dryRun }: TakedownOptions): Promise<string> {
  if (proposal === undefined || dryRun === true)
    return "add keys with --sign-with, or collect signatures in a file with --proposal";
  await writeProposal(proposal, notice);
  return `send ${proposal} to the next signer, who runs the same command`;
}

interface NoticeResult extends Pick<Subject, "path" | "trees"> {
  readonly number: number | null;
  readonly height: number | null;
  readonly sha256: Digest;
  readonly lifts: number | null;
}

function resultOf(
  { content, path, trees, lifts }: Subject,
  number: number | undefined,
): NoticeResult {
  return {
    number: number ?? null,
    height: number ?? null,
    sha256: content,
    path,
    trees: trees.length === 0 ? ["*"] : trees,
    lifts: lifts || null,
  };
}
