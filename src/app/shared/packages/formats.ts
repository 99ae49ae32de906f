import { CodedError, hasCode, messageOf } from "../../../core/base/index.ts";
import { parsePath } from "../../../core/mirror/index.ts";
import { aptFormat } from "./apt-index.ts";
import { npmFormat } from "./npm-index.ts";
import type { AptPlace, InspectedPackage, PackageFile, PackageFormat } from "./package-format.ts";
import { demand, foreignIndexError } from "./package-format.ts";
import { pythonFormat } from "./python-index.ts";
import { rpmFormat } from "./rpm-index.ts";

/** All formats. npm comes first, since its packages may be named like the directories of the others. */
export const packageFormats: readonly PackageFormat[] = [
  npmFormat,
  aptFormat,
  rpmFormat,
  pythonFormat,
];

/** The format of the package at a path of a repository. */
export const formatOfPath = (path: string): PackageFormat | undefined =>
  packageFormats.find(({ packagePath }) => packagePath.test(path));

/** The format whose adopted index may list a path. */
export const formatOfAdoptedPath = (path: string): PackageFormat | undefined =>
  packageFormats.find(({ adoptedPath }) => adoptedPath?.test(path));

/** The format of an index. Throws FOREIGN_INDEX. */
export function formatOfIndex(index: string): PackageFormat {
  const format = packageFormats.find(({ indexPath }) => indexPath.test(index));
  if (format === undefined) throw foreignIndexError(index);
  return format;
}

/** The format that the name of a local file suggests. */
export const formatOfName = (name: string): PackageFormat | undefined =>
  packageFormats.find(({ extension }) => extension.test(name));

/** The gate for all package files. Returns `undefined` for a file of another type. Throws BAD_PACKAGE. */
export async function inspectPackage(
  file: PackageFile,
  place: AptPlace,
): Promise<InspectedPackage | undefined> {
  try {
    const found = await formatOfName(file.name)?.inspect(file, place);
    demand(
      found === undefined || parsePath(`${found.path}.metadata`).ok,
      "its name and version are too long",
    );
    return found;
  } catch (cause) {
    if (cause instanceof Error && "syscall" in cause) throw cause;
    const fault = hasCode(cause, "BAD_PACKAGE")
      ? messageOf(cause)
      : `it is cut off or damaged (${JSON.stringify(messageOf(cause).slice(0, 100))})`;
    throw new CodedError(
      "BAD_PACKAGE",
      `${JSON.stringify(file.file)} is not a valid package: ${fault}; build or copy it again`,
      { cause },
    );
  }
}
