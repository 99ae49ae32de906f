import { compareText } from "../../../core/base/index.ts";
import { aptPlaceOf } from "../../shared/packages/index.ts";
import { type PackageSelection, selectListings } from "./package-selection.ts";
import type { RepositoryFiles } from "./repository-files.ts";

/** A package in one index of a repository. */
export interface ListedPackage {
  readonly format: "apt" | "rpm" | "npm" | "python";
  readonly name: string;
  readonly version: string;
  /** `source` for a Debian source package; `null` for npm and Python. */
  readonly architecture: string | null;
  /** `null` for all but Debian packages. */
  readonly suite: string | null;
  readonly component: string | null;
  /** Its file, below the repository. */
  readonly path: string;
  /** When it was published or, for an RPM, built, in ISO 8601; `null` if its index does not say. */
  readonly time: string | null;
  /** `deprecated`, `yanked`, and npm's tags. `latest` is left out where it names the highest stable version. */
  readonly marks: readonly string[];
}

/** Returns the selected packages: by name, and with the newest version first. Throws NOT_FOUND. */
export async function listRepository(
  files: RepositoryFiles,
  selection: PackageSelection,
): Promise<readonly ListedPackage[]> {
  const listings = (await selectListings(files, selection)).toSorted(
    (a, b) =>
      compareText(a.facts.name, b.facts.name) ||
      compareText(a.format.name, b.format.name) ||
      a.format.compareVersions(b.facts.version, a.facts.version) ||
      compareText(a.index, b.index),
  );
  return listings.map(
    ({ format, index, path, facts: { name, version, architecture, timeMs, marks } }) => {
      const { suite = null, component = null } = format.name === "apt" ? aptPlaceOf(index) : {};
      const time = timeMs === undefined ? null : new Date(timeMs).toISOString();
      return {
        format: format.name,
        name,
        version,
        architecture: architecture || null,
        suite,
        component,
        path,
        time,
        marks,
      };
    },
  );
}
