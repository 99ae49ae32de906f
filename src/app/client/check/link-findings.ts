import { conclusion, type HealthFinding, oneLine } from "../../shared/health/index.ts";
import { type Certified, entryAt } from "./certified.ts";

/** Judges the path of the link that was given. The other probes use only its server, and the newest state. */
export async function linkFindings(
  state: Certified,
  names: readonly string[],
): Promise<readonly HealthFinding[]> {
  const path = names.filter((name) => name !== "").join("/");
  const shown = oneLine(path, 300);
  if (path.startsWith("@"))
    return [
      conclusion(
        "not-probed",
        `${shown} names an earlier state, and only the newest one was checked`,
        "try that address with smalti get, or with your package manager",
      ),
    ];
  if (path === "" || (await entryAt(state, path)) !== undefined) return [];
  return [
    conclusion("downloads-fail", `${shown} is not published`, "correct the link, or publish that"),
  ];
}
