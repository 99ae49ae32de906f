import type { ChangeKind, StreamedPlan } from "../../app/client/changes/index.ts";
import type {
  Published,
  PublishedEmbargo,
  PublishProgress,
  WitnessStatus,
} from "../../app/client/publish/index.ts";
import { bytesText } from "../../core/base/index.ts";
import { printBuilders } from "../lib/builder-names.ts";
import { pc } from "../lib/colours.ts";
import type { CommonOptions } from "../lib/context.ts";
import { printJson, printJsonStream, printLine, printStderr } from "../lib/output.ts";
import { progressBar } from "../lib/progress.ts";
import { repeatedFlags } from "../lib/repeated-flags.ts";

/** Milliseconds between two notes on the progress of a staged update. */
const stagedNoteMs = 60_000;

/** Shows the upload of an update, which may go to one writer after another. */
export class UploadView {
  #bar = progressBar("upload", "bytes");
  #nextNoteMs = 0;
  isToSeveral = false;
  /** Whether content is being sent. */
  isUploading = false;

  readonly listeners = {
    onProgress: ({ phase, doneBytes, totalBytes }: PublishProgress): void => {
      this.isUploading = phase === "upload";
      this.#bar.update(doneBytes, totalBytes);
    },
    onSlowWriter: (writer: string): void => {
      this.isToSeveral = true;
      this.#note(`${writer} is slow; sending the update to another writer too`);
    },
  };

  /** Reports how many changes of a large update are staged, at most once in `stagedNoteMs`. */
  noteStaged(staged: number, total: number): void {
    if (performance.now() < this.#nextNoteMs) return;
    this.#nextNoteMs = performance.now() + stagedNoteMs;
    this.#note(
      `${Math.min(staged, total)} of ${total} changes are staged; the tree changes once all are`,
    );
  }

  #note(text: string): void {
    this.stop();
    printStderr(text);
    this.#bar = progressBar("upload", "bytes");
  }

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

export function printPublished(
  plan: StreamedPlan,
  { receipt, verified, writer, uploadedBytes }: Published,
  details: {
    readonly writers: number;
    readonly seconds: number;
    readonly isJson: boolean;
    readonly isToSeveral: boolean;
    readonly link: string | undefined;
  },
): void {
  const { tree, counts, omissions } = plan;
  const { height, id, signers, source, builders } = verified;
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
      builders,
      link: details.link,
      signers,
      receipt,
    });
  printLine(
    `${pc.green("published")} ${tree} at height ${pc.bold(String(height))}: ${countsText(plan)}, ${bytesText(uploadedBytes)} sent to ${details.isToSeveral ? "several writers" : writer} in ${details.seconds.toFixed(2)} s`,
  );
  if (source !== "") printLine(`a quorum of writers saw the same bytes at the source: ${source}`);
  printBuilders(builders);
  printLine(`receipt verified: ${signers.length} of ${details.writers} writers cosigned it`);
  if (details.link !== undefined) printLine(`to download: smalti get '${details.link}'`);
}

export function printEmbargoed(
  plan: StreamedPlan,
  { receipt, verified, writer, uploadedBytes, release, sealedTree }: PublishedEmbargo,
  options: CommonOptions & { readonly untilMs: number },
): void {
  const { output, untilMs } = options;
  const until = new Date(untilMs).toISOString();
  const { tree, omissions } = plan;
  const { id, height, signers } = verified;
  if (output === "json") {
    const sealed = { tree, until, id, release, sealedTree, height };
    return printJson({ ...sealed, ...omissions.json, uploadedBytes, writer, signers, receipt });
  }
  printLine(
    `${pc.green("embargoed")} ${tree} until ${pc.bold(until)}: ${countsText(plan)}, ${bytesText(uploadedBytes)} sent to ${writer}`,
  );
  printLine(
    `mirrors fetch the encrypted release now, and publish it automatically; to publish it early: smalti embargo lift ${id.slice(0, 16)}${repeatedFlags(options, "key")}; to cancel it: smalti embargo withdraw ${id.slice(0, 16)}${repeatedFlags(options, "key")}`,
  );
  printLine(`to see the outcome afterwards: smalti why ${release}${repeatedFlags(options)}`);
}

function countsText({ counts: { added, changed, deleted }, kept }: StreamedPlan): string {
  const keptText =
    kept > 0 ? `, ${kept} kept that are only in the tree (--delete removes them)` : "";
  return `${added} added, ${changed} changed, ${deleted} deleted${keptText}`;
}

export function printUnchanged(
  plan: StreamedPlan,
  options: CommonOptions & {
    readonly filesFrom?: string;
    readonly isEdit?: boolean;
    readonly delete?: boolean;
  },
): void {
  const { tree, baseHeight: height, counts, omissions } = plan;
  if (options.output === "json")
    return printJson({ tree, height, ...counts, ...omissions.json, uploadedBytes: 0 });
  if (options.isEdit === true)
    return printLine(`nothing to change in ${tree} at height ${height}: ${countsText(plan)}`);
  if (options.filesFrom !== undefined)
    return printLine(
      `nothing to publish in the listed paths at height ${height}: ${countsText(plan)}`,
    );
  printLine(
    plan.localFiles === 0 && options.delete !== true
      ? `nothing to publish: there are no files${height > 0 ? `; to delete those in ${tree}: --delete` : ""}`
      : `nothing to publish: ${tree} is up to date at height ${height}`,
  );
}

export async function printPlan(plan: StreamedPlan, options: CommonOptions): Promise<void> {
  const { tree, baseHeight, kept, omissions } = plan;
  async function* pathsOf(kind: ChangeKind): AsyncGenerator<string> {
    if (plan.counts[kind] > 0) for await (const { path } of plan.changes(kind)) yield path;
  }
  const added = pathsOf("added");
  const changed = pathsOf("changed");
  const deleted = pathsOf("deleted");
  if (options.output === "json")
    return printJsonStream({ tree, baseHeight, added, changed, deleted, kept, ...omissions.json });
  for await (const path of added) printLine(pc.green(`A ${path}`));
  for await (const path of changed) printLine(pc.yellow(`M ${path}`));
  for await (const path of deleted) printLine(pc.red(`D ${path}`));
  printLine(`would publish to ${tree} on top of height ${baseHeight}: ${countsText(plan)}`);
}
