/** The symbolic links that one request may follow. */
export const linkHopsMax = 8;

/** Returns the path that a link in a directory names; `undefined` if it leads out of the tree. */
export function resolveLinkTarget(
  directory: readonly string[],
  target: string,
): readonly string[] | undefined {
  if (target.startsWith("/")) return undefined;
  const names = [...directory];
  for (const part of target.split("/")) {
    if (part === "" || part === ".") continue;
    if (part !== "..") names.push(part);
    else if (names.pop() === undefined) return undefined;
  }
  return names;
}
