// `key.asc` beside a `Release` or a `repomd.xml` is the key that signs it now, unless the tree has that file.

import {
  gpgKeyPath,
  keyFileName,
  parseLeniently,
  settingsPath,
} from "../../../shared/repository-layout/index.ts";
import type { PathContext } from "../files/request-context.ts";
import type { SigningKey } from "../files/tree-host.ts";
import { resolvePath, type TreeLocation } from "../files/tree-location.ts";
import { ServedRepository } from "./served-repository.ts";

const keyPath = /(?:^|\/)(dists\/[^/]+|repodata)\/key\.asc$/;

/** The writers' key for an index of a repository. A suite may be a link to another. */
function writersKey({ host, place }: ServedRepository, index: string): SigningKey | undefined {
  const found = resolvePath(host, { ...place, names: [...place.names, ...index.split("/")] });
  return "names" in found ? host.signingKey?.(place.tree, found.names.join("/")) : undefined;
}

/** Returns the fingerprint of the key that users of an index need, if the host knows it. */
export async function fingerprintFor(
  repository: ServedRepository,
  index: string,
): Promise<string | undefined> {
  const gpgKey =
    writersKey(repository, index)?.fingerprint ??
    parseLeniently(await repository.text(settingsPath, 65_536))["gpgKey"];
  return typeof gpgKey === "string" && /^[0-9A-F]{40,64}$/.test(gpgKey) ? gpgKey : undefined;
}

/** Responds if the location is that of such a key, and there is one. */
export function trySendSigningKey({ host, reply }: PathContext, location: TreeLocation): boolean {
  const [, directory] = keyPath.exec(location.names.join("/")) ?? [];
  if (directory === undefined) return false;
  const names = location.names.slice(0, -directory.split("/").length - 1);
  const repository = ServedRepository.at(host, { ...location, names });
  if (repository === undefined) return false;
  const key = writersKey(
    repository,
    `${directory}/${directory === "repodata" ? "repomd.xml" : "Release"}`,
  );
  const stored = [gpgKeyPath, keyFileName].find((path) => repository.entry(path)?.kind === "file");
  if (key === undefined && stored === undefined) return false;
  reply.header("cache-control", "no-cache");
  // A relative address also works behind a proxy that serves the repository at another path.
  if (key === undefined)
    reply.redirect(directory.replace(/[^/]+/g, "..").concat(`/${stored}`), 307);
  else reply.type("application/pgp-keys").send(key.armoured);
  return true;
}
