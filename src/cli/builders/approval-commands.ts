// `publisher pending` and `publisher approve`.

import { approveBuild, listPendingUpdates } from "../../app/client/builders/index.ts";
import {
  ApprovalNeededError,
  certifiedPolicy,
  fetchChangeList,
  fetchRuleContext,
  RefusedError,
} from "../../app/client/publish/index.ts";
import {
  embargoTerms,
  neverMs,
  releasedTreeName,
  type UpdateRecord,
} from "../../core/mirror/index.ts";
import { findByIdPrefix } from "../lib/by-id.ts";
import { type CommonOptions, loadRoleKey, selectServers } from "../lib/context.ts";
import { loadNewestTrust } from "../lib/newest-trust.ts";
import { printJson, printLine, printStderr, printTable } from "../lib/output.ts";

export async function showPending(options: CommonOptions): Promise<void> {
  const trust = await loadNewestTrust(options);
  const pending = await listPendingUpdates({ trust, writers: selectServers(options, trust) });
  if (options.output === "json")
    return printJson(
      pending.map(({ id, record, approvedBy, missingApprovals }) => {
        const { publisher, tree, changes } = record;
        return { id, publisher, tree, changes, approvedBy: [...approvedBy], missingApprovals };
      }),
    );
  if (pending.length === 0) return printLine("no update is waiting for a signature");
  printTable(
    ["update", "tree", "by", "missing"],
    pending.map(({ id, record, missingApprovals: missing }) => [
      id.slice(0, 16),
      record.tree,
      record.publisher.slice(0, 16),
      `${missing} signature${missing === 1 ? "" : "s"}`,
    ]),
  );
}

/** Succeeds only if the update has a receipt, or more than f writers list the approval. */
export async function approve(text: string, options: CommonOptions): Promise<void> {
  const trust = await loadNewestTrust(options);
  const { signer } = await loadRoleKey(options, "publisher");
  const writers = selectServers(options, trust);
  const [pending, policy, rules] = await Promise.all([
    listPendingUpdates({ trust, writers }),
    certifiedPolicy(trust, writers),
    fetchRuleContext(trust, writers),
  ]);
  const { id, record } = findByIdPrefix(pending, text, {
    idOf: (update) => update.id,
    what: "pending update",
    next: "list them with: smalti publisher pending",
  });
  const { tree } = record;
  // The signature covers the id, the id covers the record, and the record contains the digest of this list.
  const { list } = await fetchChangeList(record, writers);
  printEmbargoTerms(record);
  printStderr(`update ${id.slice(0, 16)} by ${record.publisher.slice(0, 16)} changes:`);
  for (const { path, leaf } of list.changes)
    printStderr(`${leaf === undefined ? "D" : "M"} ${tree}/${path}`);
  const report = (missing: number, line: string): void =>
    options.output === "json" ? printJson({ id, missing }) : printLine(line);
  try {
    const builder = { trust, writers, tree, signer };
    const { verified } = await approveBuild(id, builder, policy && { policy, rules });
    report(0, `signed; ${tree} has changed at height ${verified.height}`);
  } catch (error) {
    if (error instanceof ApprovalNeededError)
      return report(error.missing, `signed; signatures still missing: ${error.missing}`);
    if (!(error instanceof RefusedError)) throw error;
    throw new RefusedError(
      error.code.toLowerCase().replaceAll("_", "-"),
      embargoRefusalCause(record, error),
    );
  }
}

/** Prints what an update's change list does not show: that it creates an embargo, or changes its time. */
function printEmbargoTerms(record: UpdateRecord): void {
  const terms = embargoTerms(record);
  if (terms === undefined) return;
  const tree = releasedTreeName(record.tree);
  if (terms.untilMs === neverMs)
    return printStderr(
      `this withdraws the embargoed release for ${tree}. If the embargo has ended, others may have read it`,
    );
  const time = new Date(terms.untilMs).toISOString();
  printStderr(
    terms.sealed === undefined
      ? `this changes when the embargoed release for ${tree} is published: ${terms.untilMs === 0 ? "at once" : time}`
      : `this embargoes a release for ${tree} until ${time}. Its content is encrypted, and your signature approves that content too`,
  );
}

function embargoRefusalCause(record: UpdateRecord, { code }: RefusedError): string | undefined {
  const terms = embargoTerms(record);
  if (terms === undefined) return undefined;
  const tree = releasedTreeName(record.tree);
  if (code === "EXPIRED" && terms.sealed !== undefined)
    return "an embargo must be approved in the epoch in which it was sealed; publish it again";
  if (code !== "REFUSED") return undefined;
  return terms.sealed === undefined
    ? `the embargo has ended meanwhile; see: smalti log ${tree}`
    : `an embargo for ${tree} began or was withdrawn meanwhile; its publisher can publish this release again once this lists none for the tree: smalti embargo ls`;
}
