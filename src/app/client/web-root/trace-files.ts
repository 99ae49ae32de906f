// The files by which the mirror checkers of Debian and Arch Linux measure how current a mirror is.

import { readFileSync, writeFileSync } from "node:fs";
import type { VerifiedHead } from "../../../core/proof/index.ts";
import { debianTrace } from "../../shared/static-layout/index.ts";
import { directoriesAbove } from "../local/index.ts";
import type { StagingArea } from "./staging-area.ts";
import { type ExportedTree, saveRecord } from "./stored-files.ts";

/** Who writes the trace files. */
export interface Tracer {
  /** The mirror's host name. */
  readonly host: string;
  /** The program and its version. */
  readonly creator: string;
}

const traceBytesMax = 65_536;
const debianPath = (host: string): string => `project/trace/${host}`;

/** The paths that {@link writeTraces} may write. */
export function tracePaths(tracer: Tracer | undefined): readonly string[] {
  return tracer === undefined ? [] : [debianPath(tracer.host), "lastupdate", "lastsync"];
}

/** Writes Debian's file into a tree that has `dists`, and those of Arch into any other. The tree's own files win. */
export function writeTraces(
  { tree, staging }: { readonly tree: ExportedTree; readonly staging: StagingArea },
  tracer: Tracer,
  head: VerifiedHead,
): void {
  const { ledger, directory } = tree;
  const write = (path: string, timeS: number, text = `${timeS}\n`): void => {
    const record = ledger.get(path);
    if (record?.wanted || directoriesAbove(path).some((one) => ledger.get(one))) return;
    // A run without a tracer has taken the file for a deleted one.
    if (record) ledger.transact([record], () => saveRecord(tree, { ...record, stored: undefined }));
    if (directory.stat(path)?.isDirectory() || readText(tree, path) === text) return;
    staging.open();
    const temporary = staging.temporary();
    writeFileSync(temporary, text, { flag: "wx" });
    directory.setTime(path, timeS, temporary);
    directory.moveIn(temporary, path);
  };
  const changedS = Math.floor(ledger.state.changedMs / 1000);
  if (directory.stat("dists")?.isDirectory())
    write(
      debianPath(tracer.host),
      changedS,
      debianTrace(ledger.state.changedMs, readText(tree, debianPath("master")), tracer),
    );
  else {
    write("lastupdate", changedS);
    write("lastsync", Math.max(changedS, head.leaseS));
  }
}

function readText({ directory }: ExportedTree, path: string): string {
  const stat = directory.stat(path);
  return stat?.isFile() && stat.size <= traceBytesMax
    ? readFileSync(directory.pathOf(path), "utf8")
    : "";
}
