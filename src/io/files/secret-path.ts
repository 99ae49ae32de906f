import { existsSync } from "node:fs";
import { basename, dirname } from "node:path";

/**
 * Names the path of a secret file that cannot be opened, for an error message. A script may have passed the secret itself
 * instead of its file, so anything that could be a secret is withheld.
 */
export function describeSecretPath(path: string): string {
  return couldBeSecret(path)
    ? "(not shown: the value looks like a secret, but the name of a file is needed)"
    : path;
}

function couldBeSecret(path: string): boolean {
  // JSON, PEM and other formats that have several lines or quoted strings.
  if (/[\n\r{}"]|PRIVATE KEY/.test(path)) return true;
  // Hex and base64. Base64 may contain slashes, but they do not name an existing directory.
  const unknownPart = existsSync(dirname(path)) ? basename(path) : path;
  return /[\w+/=-]{32}/.test(unknownPart) && !/\.[a-z]{2,8}(-\d+)?$/.test(unknownPart);
}
