import { readFile } from "node:fs/promises";
import { isDeepStrictEqual } from "node:util";
import * as v from "valibot";
import { decodeTextFile, messageOf } from "../../../../core/base/index.ts";
import { SourceError } from "../source-error.ts";
import type { PackageRequest } from "./package-request.ts";
import { readPnpmOrYarnLock } from "./pnpm-yarn-locks.ts";

/** Package names and their requested versions; an empty list means all versions. */
export type Selection = Iterable<readonly [name: string, requests: readonly PackageRequest[]]>;

const text = v.optional(v.string());
const dependencies = v.optional(v.record(v.string(), v.string()), {});
/** The fields of an npm lock file that name the installed packages. */
const lockFile = v.object({
  packages: v.record(
    v.string(),
    v.object({
      name: text,
      version: text,
      resolved: text,
      integrity: text,
      link: v.optional(v.boolean()),
      inBundle: v.optional(v.boolean()),
      dependencies,
      devDependencies: dependencies,
      optionalDependencies: dependencies,
    }),
  ),
});
type Packages = v.InferOutput<typeof lockFile>["packages"];
type Installed = Packages[string];

/** Reads a lock file of npm (version 2 or 3), pnpm or Yarn, and selects its packages. */
export async function readLock(file: string): Promise<Selection> {
  const bytes = await readFile(file).catch(() => {
    throw new SourceError(`cannot read ${file}`);
  });
  const source = decodeTextFile(bytes, file);
  const other = await readPnpmOrYarnLock(source).catch((cause: unknown) => {
    throw new SourceError(`cannot use the lock file ${file}: ${messageOf(cause).split("\n")[0]}`, {
      cause,
    });
  });
  return other?.map(([name, request]) => [name, [request]] as const) ?? parseLock(source, file);
}

function parseLock(json: string, file: string): Selection {
  let value: unknown;
  try {
    value = JSON.parse(json);
  } catch {
    throw new SourceError(
      `${file} is not JSON; --lock takes a package-lock.json, a pnpm-lock.yaml or a yarn.lock`,
    );
  }
  const parsed = v.safeParse(lockFile, value);
  if (!parsed.success)
    throw new SourceError(
      `${file} is not a package-lock.json of version 2 or 3; make it with npm 7 or newer`,
    );
  const { packages } = parsed.output;
  const tarballs = directTarballUrls(packages);
  const selection = new Map<string, PackageRequest[]>();
  for (const [installPath, installed] of Object.entries(packages)) {
    const index = installPath.lastIndexOf("node_modules/");
    const request = index < 0 ? undefined : toRequest(installed, tarballs);
    if (request === undefined) continue;
    const name = installed.name ?? installPath.slice(index + "node_modules/".length);
    const requests = selection.get(name) ?? [];
    selection.set(name, requests);
    if (!requests.some((other) => isDeepStrictEqual(other, request))) requests.push(request);
  }
  return selection;
}

/** Tarball URLs that packages give instead of a version. npm copies them into the lock file verbatim. */
function directTarballUrls(packages: Packages): ReadonlySet<string> {
  const specs = Object.values(packages).flatMap((installed) =>
    [installed.dependencies, installed.devDependencies, installed.optionalDependencies].flatMap(
      (group) => Object.values(group),
    ),
  );
  return new Set(specs.filter((spec) => /^https?:/.test(spec)));
}

function toRequest(
  installed: Installed,
  tarballs: ReadonlySet<string>,
): PackageRequest | undefined {
  const { link, inBundle, resolved = "", version, integrity } = installed;
  if (link === true) return { elsewhere: "link" };
  // What the project itself bundles comes from the registry.
  if (inBundle === true && integrity === undefined) return { elsewhere: "bundle" };
  const [, scheme = "https"] = /^([a-z][a-z+]*):/.exec(resolved) ?? [];
  if (!/^https?$/.test(scheme) || tarballs.has(resolved)) return { elsewhere: scheme };
  const host = URL.canParse(resolved) ? new URL(resolved).host : undefined;
  return version === undefined ? undefined : { version, integrity, host };
}
