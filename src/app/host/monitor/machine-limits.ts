// Resources of the machine besides disk space.

import { closeSync, openSync, statfsSync } from "node:fs";
import { codeOf } from "../../../core/base/index.ts";
import { descriptorUse } from "../../../io/files/index.ts";
import type { Symptom } from "../../shared/health/index.ts";

/** Inodes that an update needs at least, and the number and share below which they run low. */
const inodes = { min: 8, low: 10_000, lowShare: 0.05 };
/** With fewer free descriptors, a few dozen clients use them up. */
const freeDescriptorsMin = 256;

/** How many more files the file system of a directory can have. Some have no limit, and report none. */
export function inodeSupply(directory: string): "enough" | "low" | "none" {
  try {
    const { files, ffree } = statfsSync(directory);
    if (files === 0 || ffree >= Math.max(inodes.min, Math.min(inodes.low, files * inodes.lowShare)))
      return "enough";
    return ffree < inodes.min ? "none" : "low";
  } catch {
    // The symptoms of the store say why.
    return "enough";
  }
}

/** Reports that this process can open no more files and connections, or only a few. */
export function descriptorSymptoms(): readonly Symptom[] {
  try {
    closeSync(openSync(process.execPath, "r"));
  } catch (error) {
    const code = codeOf(error);
    if (/^E[MN]FILE$/.test(code))
      return [
        {
          code: "descriptors-exhausted",
          evidence: `has no file descriptors left (${code}), and drops connections`,
        },
      ];
  }
  const use = descriptorUse("self");
  return use !== undefined && use.limit - use.open < freeDescriptorsMin
    ? [
        {
          code: "descriptors-low",
          evidence: `has ${use.open} files open, and may open only ${use.limit}`,
        },
      ]
    : [];
}
