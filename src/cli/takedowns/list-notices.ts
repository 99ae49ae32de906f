import { existsSync } from "node:fs";
import { homeOf } from "../../app/host/config/index.ts";
import type { OperatorChoices } from "../../app/host/takedown/index.ts";
import { noticeRow } from "../../app/shared/api/index.ts";
import type { Notice } from "../../core/mirror/index.ts";
import { type CommonOptions, homeDirectory } from "../lib/context.ts";
import { printJson, printLine } from "../lib/output.ts";
import { printableJson } from "../lib/printable.ts";
import { openLinkTarget, openTarget } from "../trees/open-target.ts";
import { loadChoices } from "./local-takedowns.ts";
import { scopeText } from "./notice-signers.ts";

/** `smalti takedown ls`. In a host's home, it also shows what that host does. */
export async function listNotices(link: string | undefined, options: CommonOptions): Promise<void> {
  const { view } = await (link === undefined
    ? openTarget("", options)
    : openLinkTarget(link, options));
  const head = await view.newest();
  const notices = await (await view.notices()).all();
  const isHost = link === undefined && existsSync(homeOf(homeDirectory(options)).configFile);
  const choices = isHost ? await loadChoices(options) : undefined;
  const local = [...(choices?.local ?? [])].map(([sha256, reason]) => ({ sha256, reason }));
  const rows = notices.map((notice) => ({ ...noticeRow(notice), state: stateOf(notice, choices) }));
  if (options.output === "json") return printJson({ height: head.height, notices: rows, local });
  if (rows.length === 0) printLine(`no notices up to height ${head.height}`);
  for (const { number, state, time, role, signer, sha256, path, trees, reason } of rows) {
    printLine(`notice ${number}, ${state}: ${printableJson(reason)}`);
    printLine(`  ${time.slice(0, 19)}Z, by ${role} ${signer.slice(0, 16)}, ${scopeText(trees)}`);
    printLine(`  sha256 ${sha256}${path === "" ? "" : `, at ${printableJson(path)}`}`);
  }
  for (const { sha256, reason } of local)
    printLine(`on this host alone: ${printableJson(reason)}\n  sha256 ${sha256}`);
}

function stateOf(notice: Notice, choices: OperatorChoices | undefined): string {
  if (notice.lifts > 0) return `lifts notice ${notice.lifts}`;
  if (notice.liftedBy > 0) return "lifted";
  if (choices?.follows(notice) !== false) return "in force";
  return choices.mode === "review" ? "awaits review" : "ignored by this host";
}
