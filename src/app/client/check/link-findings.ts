import { encodePath } from "../../../core/base/index.ts";
import { conclusion, type HealthFinding, oneLine } from "../../shared/health/index.ts";
import { getAsUser } from "../audit/index.ts";
import { type Certified, entryAt } from "./certified.ts";
import { wholeBytesMax } from "./targets.ts";

/** A large file is read for this long, milliseconds. */
const budgetMs = 4000;

/** A link that the user has asked about: its server, and the names of its path. */
export interface CheckedLink {
  readonly mirror: string;
  readonly names: readonly string[];
}

/** Requests the path of a link. The other probes use only its server, and the newest state. */
export async function linkFindings(
  state: Certified,
  { mirror, names }: CheckedLink,
): Promise<readonly HealthFinding[]> {
  const path = names.filter((name) => name !== "").join("/");
  const shown = oneLine(path, 300);
  if (path.startsWith("@"))
    return [
      conclusion(
        "not-probed",
        `${shown} names an earlier state, and only the newest one was checked`,
        "try that address with your package manager, or with: smalti get LINK",
      ),
    ];
  const entry = path === "" ? undefined : await entryAt(state, path);
  // A web server need not list a directory.
  if (path === "" || entry?.kind === "directory") return [];
  const { status, digest } = await getAsUser(`${mirror}/${encodePath(path)}`, {
    bytesMax: wholeBytesMax,
    budgetMs,
  });
  if (status !== 200) {
    const why = entry
      ? `users cannot download ${shown}: HTTP ${status}`
      : `${shown} is not published`;
    const next = entry
      ? "see the other findings, and: smalti takedown ls"
      : "correct the link, or publish that";
    return [conclusion("downloads-fail", why, next)];
  }
  const isWrong = entry?.kind === "file" && digest !== undefined && digest !== entry.digest;
  const next = "update that mirror, and purge a cache in front of it";
  return isWrong
    ? [conclusion("url-faulty", `${shown} is not served as it is published now`, next)]
    : [];
}
