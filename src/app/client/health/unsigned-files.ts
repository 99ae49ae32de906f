import type { UnsignedReport } from "../../shared/api/index.ts";
import type { PendingReports, Reason } from "./waiting.ts";

/** Names the trees in which at least `enough` writers could not sign a published file, or renew its signature. */
export function unsignedFiles({ writers }: PendingReports, enough: number): readonly Reason[] {
  const byTree = new Map<string, UnsignedReport[]>();
  for (const report of writers.values())
    for (const [tree, row] of new Map(report?.unsignedFiles?.map((one) => [one.tree, one])))
      byTree.set(tree, [...(byTree.get(tree) ?? []), row]);
  return [...byTree].flatMap(([tree, rows]) => {
    if (rows.length < enough) return [];
    const details = rows.map(({ path, reason }) =>
      path === "" ? reason : `${JSON.stringify(path)}: ${reason}`,
    );
    const agreed = details.find((one) => details.filter((other) => other === one).length >= enough);
    return {
      why: `signatures in ${tree} are missing or not renewed: ${agreed ?? "the writers give different causes"}`,
      next: "replace or delete the file, or change its rule (see smalti key ls); the writers' logs name every such file, and they retry by themselves",
    };
  });
}
