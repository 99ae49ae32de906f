import { isAbsolute } from "node:path";
import { AptSource } from "./apt/apt.ts";
import type { AptOptions } from "./apt/apt-options.ts";
import { DirectorySource, RsyncSource } from "./files.ts";
import { GitSource } from "./git/git.ts";
import { HttpSource } from "./http/http.ts";
import type { Login } from "./login.ts";
import { NpmSource, parsePackageSpecs, readLock } from "./npm/npm.ts";
import { PypiSource, parseProjectSpecs } from "./pypi/pypi.ts";
import { readPythonLock } from "./pypi/pypi-lock.ts";
import { type Source, type SourceKind, sourceKinds } from "./source.ts";
import { SourceError } from "./source-error.ts";
import { SourceSsrfGuard } from "./ssrf-guard.ts";

export { type SourceKind, sourceKinds };

/** Kind and location of an external archive. */
export interface SourceSpec {
  readonly kind: SourceKind;
  /** A URL without a password; for `dir` an absolute path. */
  readonly url: string;
  readonly login?: Login | undefined;
  /** The URL that the importer uses, if this host reaches the same archive under another one. */
  readonly known?: string | undefined;
  /** Other URLs in the private network to which the source may redirect or link. */
  readonly also?: readonly string[] | undefined;
}

/** What to import from the archive. A host that only checks updates needs none of it. */
export interface SourceOptions extends Partial<AptOptions> {
  /** For apt, npm and pypi: names, each with an optional version. */
  readonly packages?: readonly string[];
  /** For npm and pypi: a lock file, to import all that it installs. */
  readonly lock?: string;
  /** Reports what a lock file installs from elsewhere. */
  readonly onNote?: (text: string) => void;
}

/** Returns the kind with that name. Throws {@link SourceError}. */
export function parseSourceKind(text: string): SourceKind {
  const kind = sourceKinds.find((candidate) => candidate === text);
  if (kind === undefined)
    throw new SourceError(`unknown kind of source ${text}; expected ${sourceKinds.join(", ")}`);
  return kind;
}

/** Opens a source. Throws {@link SourceError} if its URL is not valid for its kind. */
export async function openSource(
  { kind, url, login, known, also = [] }: SourceSpec,
  options: SourceOptions = {},
): Promise<Source> {
  if (also.length > 0 && ["dir", "rsync", "git"].includes(kind))
    throw new SourceError(
      `a source of kind ${kind} follows no redirects or links; remove --also, or the key also in [[import]]`,
    );
  const { suites = [], components = [], architectures = [], packages = [], lock } = options;
  switch (kind) {
    case "dir":
      if (!isAbsolute(url)) throw new SourceError(`${url} is not an absolute path`);
      return new DirectorySource(url);
    case "rsync":
      return new RsyncSource(url);
    case "git":
      // Git would print an invalid address with its password.
      if (/^https?:.*@/is.test(url)) requireHttp(url);
      return new GitSource(url, login);
    case "http":
      return new HttpSource(createGuard({ url, login, also }));
    case "apt":
      return new AptSource(createGuard({ url, login, also }), {
        ...options,
        suites,
        components,
        architectures,
      });
    case "npm":
      return new NpmSource(
        createGuard({ url, login, also }),
        [...parsePackageSpecs(packages), ...(lock === undefined ? [] : await readLock(lock))],
        known,
      );
    case "pypi":
      return openPypi(createGuard({ url, login, also }), options);
  }
}

async function openPypi(
  guard: SourceSsrfGuard,
  { packages = [], lock, onNote = () => undefined }: SourceOptions,
): Promise<Source> {
  const locked = lock === undefined ? [] : await readPythonLock(lock, onNote);
  const specs = [...packages, ...locked.map(({ name, version }) => `${name}==${version}`)];
  return new PypiSource(guard, parseProjectSpecs(specs), locked);
}

function createGuard({
  url,
  login,
  also,
}: ConstructorParameters<typeof SourceSsrfGuard>[0]): SourceSsrfGuard {
  for (const address of [url, ...also]) requireHttp(address);
  // The paths of the files are appended to the address.
  if (/[?#]/.test(url))
    throw new SourceError(
      `the address of a source has no query or fragment; use ${url.replace(/[?#].*/s, "")}`,
    );
  return new SourceSsrfGuard({ url, login, also });
}

function requireHttp(address: string): void {
  if (!/^https?:$/.test(URL.canParse(address) ? new URL(address).protocol : ""))
    throw new SourceError(
      `${address.replace(/\/\/.*@/s, "//")} is not an HTTP address${address.includes("@") ? "; in a password, write / as %2F" : ""}`,
    );
}
