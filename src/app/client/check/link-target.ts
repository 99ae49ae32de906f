// The path of a link that the user has asked about. The other probes use only its server.

import type { Digest } from "../../../core/base/index.ts";
import { conclusion, type HealthFinding, oneLine } from "../../shared/health/index.ts";
import { sampleFiles } from "../audit/index.ts";
import { viewOfState } from "../view/index.ts";
import { type Certified, entryAt } from "./certified.ts";
import { download } from "./downloads.ts";
import { isInternal, servedFile, type Target, withChunks } from "./targets.ts";

/** The files below a directory that are requested, and the nodes of each level that are read to find them. */
const sampled = { count: 4, width: 64 };

/** A link that the user has asked about: its server, and the names of its path. */
export interface CheckedLink {
  readonly mirror: string;
  readonly names: readonly string[];
}

/** The file that must join the sample of a link's server, or what is wrong with the link. */
interface LinkTarget {
  readonly targets: readonly Target[];
  readonly findings: readonly HealthFinding[];
}

/** Looks up the path of a link in the state that its server should serve. */
export async function linkTarget(
  state: Certified,
  { mirror, names }: CheckedLink,
): Promise<LinkTarget> {
  const path = names.filter((name) => name !== "").join("/");
  const shown = oneLine(path, 300);
  if (path.startsWith("@"))
    return unverified(`${shown} names an earlier state, and only the newest one was checked`);
  const file = path === "" ? undefined : await entryAt(state, path);
  if (path === "") return { targets: [], findings: [] };
  if (file?.kind === "directory") return belowDirectory(state, path, file.root);
  if (file?.kind !== "file") {
    const { failure } = await download({ url: mirror, height: 0 }, { kind: "absent", path });
    return failure?.kind === "altered"
      ? unverified(`${shown} is no published file, so what is served there was not verified`)
      : broken(
          `${shown} is not published at height ${state.head.height}`,
          "correct the link, publish that, or update the mirror",
        );
  }
  const notices = await viewOfState(state.client, state.head).notices();
  if ((await notices.covering(path, file.digest)).length > 0)
    return broken(`${shown} is taken down`, "see why: smalti takedown ls");
  const target = await withChunks(state, { kind: "file", path, file, isRequired: true });
  return { targets: [target], findings: [] };
}

/** A web server need not list a directory, so some files below it stand for it. */
async function belowDirectory(state: Certified, path: string, root: Digest): Promise<LinkTarget> {
  const { files } = await sampleFiles(state.client, root, {
    ...sampled,
    isSkipped: (directory) => isInternal(`${path}/${directory}/`),
  });
  const found = await Promise.all(files.map((file) => servedFile(state, `${path}/${file.path}`)));
  const targets = await Promise.all(found.flatMap((one) => (one ? withChunks(state, one) : [])));
  return targets.length > 0
    ? { targets, findings: [] }
    : unverified(`no file below ${oneLine(path, 300)} was found to download`);
}

function unverified(why: string): LinkTarget {
  const next = "try that address with your package manager, or with: smalti get LINK";
  return { targets: [], findings: [conclusion("not-probed", why, next)] };
}

const broken = (why: string, next: string): LinkTarget => ({
  targets: [],
  findings: [conclusion("downloads-fail", why, next)],
});
