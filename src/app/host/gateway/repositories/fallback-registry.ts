// `REPOSITORY/.or/SCHEME/HOST/PATH/.get/NAME` leads npm and pip to the repository for its own names, and to another
// registry for all others. A client so gets public dependencies, but never a stranger's package under an own name.

import { removedPath } from "../../../shared/repository-layout/index.ts";
import type { PathContext } from "../files/request-context.ts";
import type { TreeHost } from "../files/tree-host.ts";
import { parseTreeLocation } from "../files/tree-location.ts";
import { referenceTo } from "../references.ts";
import { ServedRepository } from "./served-repository.ts";

/** What lies between the first `/.or` and the last `/.get/`. It may be such an address itself. */
const registryPart = /^(?:\/(https?)\/([\w.:[\]-]+(?:\/[!-~]*)?))?$/;
/** A browser must not follow a link through a mirror to any site. */
const installer = /^(npm|pnpm|yarn|pip|uv|bun)\//i;
const publicIndex = "https://pypi.org/simple";

/** Whether a repository has, or once had, a name, or has the whole scope of that name. */
async function isOwn(
  repository: ServedRepository,
  request: string,
  isPython: boolean,
): Promise<boolean> {
  const [name = "", scope] = /^(?:(@[^/]+)\/)?[^/]*/.exec(request) ?? [];
  const project = name.toLowerCase().replace(/[-_.]+/g, "-");
  const paths = isPython ? [`files/${project}`, `simple/${project}`] : [`${name}/-`];
  if ([...paths, ...paths.map(removedPath)].some((path) => repository.entry(path))) return true;
  return (
    scope !== undefined &&
    (repository.entry(removedPath(scope)) !== undefined || isOwnScope(repository, scope))
  );
}

/** A scope counts as the repository's own, unless all its packages are known to be imported. */
async function isOwnScope(repository: ServedRepository, scope: string): Promise<boolean> {
  const packages = repository.list(scope);
  for (const { name } of packages) {
    const file = repository.file(`${scope}/${name}/index.json`);
    // An imported packument ends with its times.
    const end = file && (await repository.read(file, Math.max(0, file.size - 4)));
    if (String(end) !== 'Z"}}') return true;
  }
  return packages.length === 0 && repository.entry(scope) !== undefined;
}

/** A view of an earlier time does not know all names, and its waiting period would mean nothing. */
async function newestRepository(
  host: TreeHost,
  rawPath: string,
): Promise<ServedRepository | undefined> {
  const location = await parseTreeLocation(host, decodeURIComponent(rawPath));
  return "code" in location || location.isPinned || location.delayed
    ? undefined
    : ServedRepository.at(host, location);
}

/** The parts of such an address. `other` is empty if it names no registry. */
interface Address extends Readonly<Record<"base" | "root" | "other" | "rest", string>> {
  readonly isPython: boolean;
}

function parseAddress(rawPath: string, agent: string): Address | undefined {
  const [start, end] = [rawPath.indexOf("/.or/"), rawPath.lastIndexOf("/.get/")];
  if (start < 1 || end < start || !installer.test(agent)) return undefined;
  const [base, rest] = [rawPath.slice(0, start), rawPath.slice(end + "/.get/".length)];
  const [middle, scheme, registry] =
    registryPart.exec(rawPath.slice(start + "/.or".length, end)) ?? [];
  // The other registry might resolve an odd request to one of the repository's names.
  const isPlain =
    /^[\w@~-][\w@~.+/-]*$/.test(decodeURIComponent(rest)) && !/\/\./.test(decodeURIComponent(rest));
  if (middle === undefined || !isPlain) return undefined;
  const isPython = /^(pip|uv)/i.test(agent);
  const [root, usual] = isPython ? [base.replace(/\/simple$/, ""), publicIndex] : [base, ""];
  return { base, root, rest, isPython, other: scheme ? `${scheme}://${registry}` : usual };
}

/** Responds if the path is such an address. */
export async function tryRedirectToRegistry({
  host,
  request,
  reply,
  rawPath,
}: Pick<PathContext, "host" | "request" | "reply" | "rawPath">): Promise<boolean> {
  const address = parseAddress(rawPath, request.headers["user-agent"] ?? "");
  if (address === undefined) return false;
  const { base, root, other, rest, isPython } = address;
  const repository = await newestRepository(host, root);
  if (!repository?.uses(isPython ? "python" : "npm")) return false;
  const stays = other === "" || (await isOwn(repository, decodeURIComponent(rest), isPython));
  const own = referenceTo(`${base}/${rest}`, { from: rawPath, host });
  reply.header("cache-control", "no-store").redirect(stays ? own : `${other}/${rest}`, 307);
  return true;
}
