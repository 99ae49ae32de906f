import { readFile } from "node:fs/promises";
import { isDeepStrictEqual } from "node:util";
import * as v from "valibot";
import { savedText } from "../../../../core/base/index.ts";
import { SourceError } from "../source.ts";

/** A version, with the hashes that a lock file gives; or the kind of address from which one installs the package. */
export type Wanted =
  | {
      readonly version: string;
      readonly integrity?: string | undefined;
      /** Host of the registry in the lock file. */
      readonly host?: string | undefined;
    }
  | { readonly elsewhere: string };

/** Package names and what is wanted of them; nothing means all versions. */
export type Selection = Iterable<readonly [name: string, wanted: readonly Wanted[]]>;

const text = v.optional(v.string());
const dependencies = v.optional(v.record(v.string(), v.string()), {});
/** The fields of an npm lock file that name the installed packages. */
const lockFile = v.object({
  packages: v.record(
    v.string(),
    v.object({
      ...{ name: text, version: text, resolved: text, integrity: text },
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

/** Reads a `package-lock.json` (lock file version 2 or 3) and selects its packages. */
export async function readLock(file: string): Promise<Selection> {
  const bytes = await readFile(file).catch(() => {
    throw new SourceError(`cannot read ${file}`);
  });
  return selectionOfLock(savedText(bytes, file), file);
}

function selectionOfLock(json: string, file: string): Selection {
  let value: unknown;
  try {
    value = JSON.parse(json);
  } catch {
    throw new SourceError(`${file} is not JSON; --lock takes the package-lock.json of npm`);
  }
  const parsed = v.safeParse(lockFile, value);
  if (!parsed.success)
    throw new SourceError(
      `${file} is not a package-lock.json of version 2 or 3; make it with npm 7 or newer`,
    );
  const { packages } = parsed.output;
  const tarballs = tarballsAskedFor(packages);
  const selection = new Map<string, Wanted[]>();
  for (const [place, one] of Object.entries(packages)) {
    const at = place.lastIndexOf("node_modules/");
    const wanted = at < 0 ? undefined : wantedOf(one, tarballs);
    if (wanted === undefined) continue;
    const name = one.name ?? place.slice(at + "node_modules/".length);
    const known = selection.get(name) ?? [];
    selection.set(name, known);
    if (!known.some((other) => isDeepStrictEqual(other, wanted))) known.push(wanted);
  }
  return selection;
}

/** Addresses that packages give in place of a version. npm writes them into the lock file as they are. */
function tarballsAskedFor(packages: Packages): ReadonlySet<string> {
  const asked = Object.values(packages).flatMap((one) =>
    [one.dependencies, one.devDependencies, one.optionalDependencies].flatMap((some) =>
      Object.values(some),
    ),
  );
  return new Set(asked.filter((spec) => /^https?:/.test(spec)));
}

function wantedOf(one: Installed, tarballs: ReadonlySet<string>): Wanted | undefined {
  const { link, inBundle, resolved = "", version, integrity } = one;
  if (link === true) return { elsewhere: "link" };
  if (inBundle === true) return { elsewhere: "bundle" };
  const [, scheme = "https"] = /^([a-z][a-z+]*):/.exec(resolved) ?? [];
  if (!/^https?$/.test(scheme) || tarballs.has(resolved)) return { elsewhere: scheme };
  const host = URL.canParse(resolved) ? new URL(resolved).host : undefined;
  return version === undefined ? undefined : { version, integrity, host };
}
