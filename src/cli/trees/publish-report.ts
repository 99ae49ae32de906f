import type {
  Plan,
  Published,
  PublishedEmbargo,
  PublishProgress,
  VerifiedHead,
  WitnessStatus,
} from "../../app/client/trees/index.ts";
import { pc } from "../lib/colours.ts";
import type { CommonOptions } from "../lib/context.ts";
import { bytesText, printJson, printLine, printStderr } from "../lib/output.ts";
import { progressBar } from "../lib/progress.ts";
import type { Omissions } from "./omissions.ts";

/** Shows the upload of an update, which may go to one writer after another. */
export class UploadView {
  #bar = progressBar("upload", "bytes");
  isToSeveral = false;
  /** Whether content is being sent. */
  isUploading = false;

  readonly listeners = {
    onProgress: ({ phase, doneBytes, totalBytes }: PublishProgress): void => {
      this.isUploading = phase === "upload";
      this.#bar.update(doneBytes, totalBytes);
    },
    onLate: (writer: string): void => {
      this.isToSeveral = true;
      this.stop();
      printStderr(
        `${writer} has the update, but the receipt is late; sending it to another writer too`,
      );
      this.#bar = progressBar("upload", "bytes");
    },
  };

  stop(): void {
    this.#bar.stop();
  }
}

/**
 * Prints what each writer saw at the source, once per state: a dishonest writer could change the detail at every poll.
 */
export function witnessNotes(
  print: (line: string) => void = printStderr,
): (rows: readonly WitnessStatus[]) => void {
  const printed = new Set<string>();
  return (rows) => {
    for (const { writer, state, detail } of rows) {
      const isVerdict = state === "seen" || state === "refused" || state === "not-asked";
      const verdict = `${writer}: ${state}`;
      if (isVerdict && !printed.has(verdict))
        print(detail === "" ? verdict : `${verdict}: ${detail}`);
      printed.add(verdict);
    }
  };
}

/** A plan, published or not, and what was left out of it. */
interface PlanReport {
  readonly plan: Plan;
  readonly omissions: Omissions;
}

export function printPublished(
  { plan, omissions }: PlanReport,
  { receipt, verified, writer, uploadedBytes }: Published,
  details: {
    readonly writers: number;
    readonly seconds: number;
    readonly isJson: boolean;
    readonly isToSeveral: boolean;
  },
): void {
  const { tree } = plan;
  const counts = {
    added: plan.added.length,
    changed: plan.changed.length,
    deleted: plan.deleted.length,
  };
  const { height, id, signers, source } = verified;
  if (details.isJson)
    return printJson({
      tree,
      height,
      id,
      ...counts,
      ...omissions.json,
      uploadedBytes,
      writer,
      source,
      signers,
      receipt,
    });
  printLine(
    `${pc.green("published")} ${tree} at height ${pc.bold(String(height))}: ${countsText(plan)}, ${bytesText(uploadedBytes)} sent to ${details.isToSeveral ? "several writers" : writer} in ${details.seconds.toFixed(2)} s`,
  );
  if (source !== "") printLine(`a quorum of writers saw the same bytes at the source: ${source}`);
  printLine(`receipt verified: ${signers.length} of ${details.writers} writers cosigned it`);
}

export function printEmbargoed(
  { plan, omissions }: PlanReport,
  { receipt, verified, writer, uploadedBytes, release, sealedTree }: PublishedEmbargo,
  { output, untilMs }: CommonOptions & { readonly untilMs: number },
): void {
  const until = new Date(untilMs).toISOString();
  const { tree } = plan;
  const { id, height, signers } = verified;
  if (output === "json") {
    const sealed = { tree, until, id, release, sealedTree, height };
    return printJson({ ...sealed, ...omissions.json, uploadedBytes, writer, signers, receipt });
  }
  printLine(
    `${pc.green("embargoed")} ${tree} until ${pc.bold(until)}: ${countsText(plan)}, ${bytesText(uploadedBytes)} sent to ${writer}`,
  );
  printLine(
    `mirrors fetch the encrypted release now, and publish it automatically; to publish it early: smalti embargo lift ${id.slice(0, 16)}; to cancel it: smalti embargo withdraw ${id.slice(0, 16)}`,
  );
  printLine(`to see the outcome afterwards: smalti why ${release.slice(0, 16)}`);
}

function countsText({ added, changed, deleted, kept }: Plan): string {
  const keptText =
    kept > 0 ? `, ${kept} kept that are only in the tree (--delete removes them)` : "";
  return `${added.length} added, ${changed.length} changed, ${deleted.length} deleted${keptText}`;
}

export function printUnchanged(
  options: CommonOptions & { readonly filesFrom?: string },
  { plan, omissions }: PlanReport,
  head: VerifiedHead | undefined,
): void {
  if (options.output === "json")
    return printJson({
      tree: plan.tree,
      height: head?.height ?? 0,
      added: 0,
      changed: 0,
      deleted: 0,
      ...omissions.json,
      uploadedBytes: 0,
    });
  const height = head?.height ?? 0;
  if (options.filesFrom !== undefined)
    return printLine(
      `nothing to publish in the listed paths at height ${height}: ${countsText(plan)}`,
    );
  printLine(
    // Nothing to add, and every path of the tree is missing here.
    plan.kept === plan.before
      ? `nothing to publish: there are no files${height > 0 ? `; to delete those in ${plan.tree}: --delete` : ""}`
      : `nothing to publish: ${plan.tree} is up to date at height ${height}`,
  );
}

export function printPlan({ plan, omissions }: PlanReport, options: CommonOptions): void {
  const { added, changed, deleted } = plan;
  if (options.output === "json")
    return printJson({
      tree: plan.tree,
      baseHeight: plan.baseHeight,
      added,
      changed,
      deleted,
      kept: plan.kept,
      ...omissions.json,
    });
  for (const path of added) printLine(pc.green(`A ${path}`));
  for (const path of changed) printLine(pc.yellow(`M ${path}`));
  for (const path of deleted) printLine(pc.red(`D ${path}`));
  printLine(
    `would publish to ${plan.tree} on top of height ${plan.baseHeight}: ${countsText(plan)}`,
  );
}
