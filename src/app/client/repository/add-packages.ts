import { hasCode, messageOf } from "../../../core/base/index.ts";
import { amendNpm, type NpmAmendment, npmFormat } from "../../shared/packages/index.ts";
import type { Compare } from "../changes/index.ts";
import { Admission, type Candidate } from "./admission.ts";
import { compareEdit } from "./compare-edit.ts";
import type { PlaceOptions } from "./local-packages.ts";
import type { RepositoryEdit } from "./repository-edit.ts";
import { applySettings } from "./set-settings.ts";

/** Where, when and how packages are added. */
export interface PackageOptions extends PlaceOptions {
  /** The latest date that new indices and versions may have, POSIX seconds. Builders that must agree pass the same. */
  readonly dateS?: number | undefined;
  /** Whether a version that exists with other bytes gets a note instead of VERSION_EXISTS. */
  readonly skipExisting?: boolean | undefined;
  /** Sets `Origin` in the `Release` of all suites. */
  readonly origin?: string | undefined;
  /** Sets `Label`. */
  readonly label?: string | undefined;
}

/** What a job adds. */
export interface Additions {
  readonly packages: readonly Candidate[];
  /** By the name of an npm package. They follow the additions. */
  readonly amendments?: ReadonlyMap<string, readonly NpmAmendment[]>;
}

/** Adds packages to the repository in a directory of a tree. */
export function compareAddition(
  { packages, amendments = new Map() }: Additions,
  directory: string,
  { skipExisting, origin, label }: PackageOptions,
): Compare {
  return compareEdit(directory, async (edit, remote, options) => {
    const admission = await Admission.open(edit, packages);
    if ((origin ?? label) !== undefined) await applySettings(edit, { origin, label }, remote.warn);
    for (const one of packages)
      await admission.admit(one).catch((error: unknown) => {
        if (skipExisting !== true || !hasCode(error, "VERSION_EXISTS")) throw error;
        remote.warn(`skipped: ${messageOf(error).replace(/, and a version never.*/, "")}`);
      });
    await admission.finish(edit.publishedMs(options));
    for (const [name, own] of amendments) await amend(edit, `${name}/index.json`, own);
    // Amendments alone are no empty directory.
    return Math.max(1, packages.length);
  });
}

async function amend(
  edit: RepositoryEdit,
  index: string,
  amendments: readonly NpmAmendment[],
): Promise<void> {
  const entries = new Map(await npmFormat.read(index, edit));
  for (const [path, text] of edit.touch(index)) if (text !== undefined) entries.set(path, text);
  for (const [path, text] of amendNpm(entries, amendments)) edit.enter({ index, path, text });
}
