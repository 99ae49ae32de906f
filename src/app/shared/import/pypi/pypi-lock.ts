// Reads pip's requirements files with pinned versions, `pylock.toml` (PEP 751) and `uv.lock`. Markers are ignored, so a
// mirror has the packages of all platforms.

import { realpath } from "node:fs/promises";
import { dirname, resolve } from "node:path";
import { parse } from "smol-toml";
import * as v from "valibot";
import { messageOf } from "../../../../core/base/index.ts";
import { readUserText } from "../../../../io/files/index.ts";
import type { Absence } from "../source.ts";
import { OtherBytesError, SourceError } from "../source-error.ts";
import type { Project, ProjectFile } from "./pypi-page.ts";
import { matches, normaliseName, versionOf } from "./pypi-version.ts";

/** A pinned version, and the SHA-256 digests that its files may have; none means any. */
export interface LockedProject {
  readonly name: string;
  readonly version: string;
  readonly hashes: readonly string[];
}

const lockedFile = v.object({ hashes: v.object({ sha256: v.string() }) });
const pylock = v.object({
  "lock-version": v.pipe(v.string(), v.startsWith("1.")),
  packages: v.array(
    v.object({
      name: v.string(),
      version: v.optional(v.string()),
      sdist: v.optional(lockedFile),
      wheels: v.optional(v.array(lockedFile), []),
    }),
  ),
});

type Note = (text: string) => void;
const elsewhere = (what: string): string =>
  `left out, since it does not come from the index: ${JSON.stringify(what)}`;

function readPylock(text: string, onNote: Note): readonly LockedProject[] {
  return v.parse(pylock, parse(text)).packages.flatMap(({ name, version, sdist, wheels }) => {
    const hashes = [...wheels, ...(sdist ? [sdist] : [])].map((file) => file.hashes.sha256);
    if (hashes.length > 0 && version === undefined)
      throw new SourceError(`${JSON.stringify(name)} has no version`);
    if (hashes.length === 0) onNote(elsewhere(name));
    return hashes.length === 0 || version === undefined ? [] : { name, version, hashes };
  });
}

const uvFile = v.object({
  hash: v.optional(v.pipe(v.string(), v.startsWith("sha256:", "it has a hash other than SHA-256"))),
});
const uvLock = v.object({
  version: v.literal(1, "it is no uv.lock of version 1"),
  package: v.array(
    v.object({
      name: v.string(),
      version: v.optional(v.string()),
      source: v.record(v.string(), v.unknown()),
      sdist: v.optional(uvFile),
      wheels: v.optional(v.array(uvFile), []),
    }),
  ),
});

function readUvLock(text: string, onNote: Note): readonly LockedProject[] {
  return v
    .parse(uvLock, parse(text))
    .package.flatMap(({ name, version, source, sdist, wheels }) => {
      const hashes = [...wheels, ...(sdist ? [sdist] : [])].flatMap(
        ({ hash }) => hash?.slice("sha256:".length) ?? [],
      );
      if ("registry" in source && version !== undefined) return { name, version, hashes };
      if (!Object.values(source).includes(".")) onNote(elsewhere(name));
      return [];
    });
}

/** Options that choose where and how pip installs, and not what. */
const ignoredOption =
  /^(-[if]\b|--((extra-)?index-url|find-links|trusted-host|(no|only|prefer)-binary|no-index|pre|require-hashes)\b)/;
const pinned = /^([a-z0-9][\w.-]*)\s*(?:\[[^\]]*\]\s*)?===?\s*([\w.!+-]+)\s*(;.*)?$/i;
const hashOption = /\s--hash[= ]sha256:([0-9a-f]{64})\b/gi;

const includeOption = /^(?:-r\s*|--requirement[=\s]\s*)(?:"(.+)"|'(.+)'|(\S+))$/;

const linesOf = (text: string): readonly string[] =>
  text
    .replace(/(^|[ \t])#.*/gm, "")
    .replace(/\\\r?\n/g, " ")
    .split(/[\r\n]/)
    .map((line) => line.trim());

/** What a file includes is relative to the directory of its name, so each link to it may include other files. */
const identityOf = async (file: string): Promise<string> =>
  `${await realpath(dirname(file))}\0${await realpath(file)}`;

/** Returns the lines of a requirements file, and of those that it includes with `-r`. Each file counts once. */
async function withIncluded(
  file: string,
  text: string,
  seen: Set<string>,
): Promise<readonly string[]> {
  seen.add(await identityOf(file).catch(() => file));
  const parts: (readonly string[])[] = [];
  for (const line of linesOf(text)) {
    const name = includeOption.exec(line)?.slice(1).join("");
    if (name?.includes("://"))
      throw new SourceError(
        `${JSON.stringify(withoutPassword(line))} names a URL; download that file, and include it by its path`,
      );
    const other = name && resolve(dirname(file), name);
    if (!other) parts.push([line]);
    else if (!seen.has(await identityOf(other)))
      parts.push(await withIncluded(other, await readUserText(other), seen));
  }
  return parts.flat();
}

function readRequirements(lines: readonly string[], onNote: Note): readonly LockedProject[] {
  return lines
    .filter(
      (line) => line !== "" && (!ignoredOption.test(line) || /\s(-r|--requirement)/.test(line)),
    )
    .flatMap((line) => {
      const rest = line.replace(hashOption, "").trim();
      const [, name, version] = (rest.includes("--hash") ? null : pinned.exec(rest)) ?? [];
      if (name && version)
        return {
          name,
          version,
          hashes: Array.from(line.matchAll(hashOption), ([, hash = ""]) => hash),
        };
      if (!/^(-e\b|--editable\b|[./]|[\w+]+:\/\/|[\w.,[\]-]+\s*@)/.test(line))
        throw new SourceError(
          `${JSON.stringify(withoutPassword(line))} is not NAME==VERSION with SHA-256 hashes or none; make one pinned list, as pip freeze does`,
        );
      onNote(elsewhere(withoutPassword(line)));
      return [];
    });
}

const withoutPassword = (line: string): string => line.replace(/\/\/[^/]*@/, "//").slice(0, 100);

async function readAnyLock(file: string, onNote: Note): Promise<readonly LockedProject[]> {
  const text = await readUserText(file);
  if (file.endsWith(".toml")) return readPylock(text, onNote);
  if (/^\[\[package\]\]/m.test(text)) return readUvLock(text, onNote);
  return readRequirements(await withIncluded(file, text, new Set()), onNote);
}

/** Reads a lock file. Throws {@link SourceError}. */
export async function readPythonLock(
  file: string,
  onNote: Note,
): Promise<readonly LockedProject[]> {
  try {
    const locked = await readAnyLock(file, onNote);
    return locked.map(({ name, version, hashes }) => ({
      name: normaliseName(name),
      version,
      hashes: hashes.map((one) => one.toLowerCase()),
    }));
  } catch (cause) {
    throw new SourceError(`cannot use the lock file ${file}: ${messageOf(cause)}`, { cause });
  }
}

/**
 * Leaves out the files whose hashes a lock file does not allow. Adds its hashes that the index lacks to `absences`.
 * Throws {@link SourceError} if a version keeps no file.
 */
export function withLockedFiles(
  name: string,
  project: Project,
  { locked, absences }: { readonly locked: readonly LockedProject[]; readonly absences: Absence[] },
): Project {
  const own = locked.filter((one) => one.name === name && one.hashes.length > 0);
  const isOf = ({ filename }: ProjectFile, { version }: LockedProject): boolean =>
    matches(versionOf(filename, name), version);
  const files = project.files.filter((file) => {
    const allowed = own.flatMap((one) => (isOf(file, one) ? one.hashes : []));
    return allowed.length === 0 || allowed.includes(file.hashes["sha256"]?.toLowerCase() ?? "");
  });
  const emptied = own.find(
    (one) =>
      project.files.some((file) => isOf(file, one)) && !files.some((file) => isOf(file, one)),
  );
  const listed = new Set(files.map((file) => file.hashes["sha256"]?.toLowerCase()));
  for (const { version, hashes } of own.filter((one) => files.some((file) => isOf(file, one))))
    for (const hash of hashes.filter((one) => !listed.has(one))) {
      const text = `the index lists no file of ${name}==${version} with the hash ${JSON.stringify(hash)} from the lock file`;
      absences.push({
        version,
        error: new SourceError(text),
        matches: async (sha256) => sha256 === hash,
      });
    }
  if (emptied === undefined) return { ...project, files };
  throw new OtherBytesError(
    `the index lists no file of ${name}==${emptied.version} with a hash from the lock file`,
  );
}

/** Adds to the absence of a version what a file must be like to stand in for it. */
export function withLockedHashes(
  name: string,
  absence: Absence,
  locked: readonly LockedProject[],
): Absence {
  const hashes = locked.flatMap((one) =>
    one.name === name && one.version === absence.version ? one.hashes : [],
  );
  return hashes.length === 0
    ? absence
    : { matches: async (sha256) => hashes.includes(sha256), ...absence };
}
