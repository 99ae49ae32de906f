import { hasRule } from "../../../core/base/index.ts";
import {
  type Difference,
  isCovered,
  isSignature,
  type KeyRule,
  linkedPath,
  rulesForPath,
  signatureLinks,
  signedFile,
} from "../../../core/mirror/index.ts";
import { linksToSignedFile } from "../../shared/signatures/index.ts";
import { fetchVersions, type PlannedTree } from "./planned-tree.ts";

/** Finds the published signature links that the writers maintain for a link that stays. */
export async function generatedLinks(
  batch: readonly Difference[],
  rules: readonly KeyRule[],
  tree: PlannedTree,
): Promise<readonly string[]> {
  const links = batch.flatMap(({ path, before }) =>
    before?.kind === "link" && isSignature(path) ? [{ path, ...before }] : [],
  );
  const at = await fetchVersions(
    tree,
    links.map(({ path }) => signedFile(path)),
  );
  return links
    .filter(({ path, target }) => {
      const signed = signedFile(path);
      const { after } = at(signed);
      return (
        after?.kind === "link" &&
        rulesForPath(rules, signed).some(
          ({ rule }) =>
            signatureLinks({ path: signed, ...after }, rule.form, rules).get(path) === target,
        )
      );
    })
    .map(({ path }) => path);
}

/** Whether a rule's pattern passes through a link to a directory, whose real path no rule of that format covers. */
function hidesFiles(
  link: { readonly path: string; readonly target: string },
  { rule }: KeyRule,
  rules: readonly KeyRule[],
): boolean {
  const depth = link.path.split("/").length;
  const above = rule.path.slice(0, depth);
  const below = rule.path.slice(depth);
  if (below.length === 0 || above.includes("**") || !isCovered({ path: above }, link.path))
    return false;
  const directory = linkedPath(link);
  const real = [...(directory ? [directory] : []), ...below].join("/");
  return (
    directory === undefined ||
    !rulesForPath(rules, real).some((other) => other.rule.form === rule.form)
  );
}

/** Describes the new links at which a rule promises a signature that the writers will not provide. */
export async function unsignedLinks(
  batch: readonly Difference[],
  rules: readonly KeyRule[],
  tree: PlannedTree & { readonly fetchProtocol: () => Promise<number> },
): Promise<readonly string[]> {
  const links = batch
    .flatMap(({ path, after }) => (after?.kind === "link" ? [{ path, ...after }] : []))
    .filter((link) =>
      rules.some(
        (keyRule) => isCovered(keyRule.rule, link.path) || hidesFiles(link, keyRule, rules),
      ),
    );
  if (links.length === 0) return [];
  const isLegacy = !hasRule("revisedSignatures", { protocol: await tree.fetchProtocol() });
  const at = await fetchVersions(
    tree,
    links.flatMap((link) => linkedPath(link) || []),
  );
  const after = { rules, leafAt: (path: string) => at(path).after };
  return links.flatMap((link) => {
    const covering = rulesForPath(rules, link.path);
    const subject = `${link.path} is a symbolic link to ${link.target}`;
    const advice = "Publish with --copy-links, or add a signing rule for the target";
    if (covering.length === 0)
      return after.leafAt(linkedPath(link) ?? "")?.kind === "file"
        ? []
        : [`${subject}, so the writers sign nothing below it. ${advice}`];
    if (isLegacy)
      return [
        `${subject}. Before protocol version 4, the writers do not sign it, and drop the signatures beside it from this update. Publish again to add your own, or publish with --copy-links`,
      ];
    return covering.every(({ rule }) => linksToSignedFile(link, rule.form, after).size > 0)
      ? []
      : [
          `${subject}, which the writers do not sign; it has only the signatures that you publish. ${advice}`,
        ];
  });
}
