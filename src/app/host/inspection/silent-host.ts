import { once } from "node:events";
import { stat } from "node:fs/promises";
import { connect } from "node:net";
import { join } from "node:path";
import { shellQuote } from "../../../core/base/index.ts";
import { descriptorUse, isProcessStopped, lockHolder } from "../../../io/files/index.ts";
import { descriptorCure, type LocalHost } from "../../shared/health/index.ts";
import { readLastFailure } from "./last-failure.ts";
import { lastWatch } from "./last-watch.ts";

/** A process with so few free descriptors cannot respond. */
const freeDescriptorsMin = 4;

type SilentHost = Pick<LocalHost, "home" | "nodeKey" | "ownUrl"> & {
  readonly dataDirectory: string;
};
type Explanation = Awaited<ReturnType<LocalHost["explainSilence"]>>;

/** Says why the host of a home does not respond on its own port. */
export async function explainSilence(host: SilentHost): Promise<Explanation> {
  const { nodeKey, ownUrl } = host;
  const holder = nodeKey === undefined ? undefined : await lockHolder(nodeKey);
  if (holder === undefined) return explainAbsence(host);
  const { pid } = holder;
  if (pid !== undefined && isProcessStopped(pid))
    return { why: `its process ${pid} is stopped`, next: `continue it: kill -CONT ${pid}` };
  const use = pid === undefined ? undefined : descriptorUse(pid);
  if (use !== undefined && use.limit - use.open < freeDescriptorsMin)
    return {
      why: `its process ${pid} has used up its ${use.limit} file descriptors`,
      next: descriptorCure,
    };
  return {
    why: `its process${pid === undefined ? "" : ` ${pid}`} runs, but does not respond at ${ownUrl}, its [http] listen`,
    next: "if it is starting or its machine is busy, wait; if that setting has changed, or it hangs, restart it; if a firewall blocks that port, open it",
  };
}

async function explainAbsence({ home, ownUrl, dataDirectory }: SilentHost): Promise<Explanation> {
  const command = (await lastWatch(home)) ?? `smalti start --home ${shellQuote(home)}`;
  const start = `start its service, or run: ${command}`;
  if (await isPortTaken(ownUrl))
    return {
      why: `it does not run, and another program listens at ${ownUrl}`,
      next: `stop that program (see: ss -ltnp), or change [http] listen; then ${start}`,
    };
  const foreign = await foreignPart(home, dataDirectory);
  if (foreign !== undefined)
    return {
      why: `it does not run, and ${foreign.path} belongs to another user than its home`,
      next: `run: chown -R ${foreign.owner} ${shellQuote(dataDirectory)}; then, as that user, ${start}`,
    };
  const failure = await readLastFailure(home);
  return failure === ""
    ? { why: "it does not run", next: start }
    : {
        why: `it does not run, and its last error was: ${failure}`,
        next: `correct that; then ${start}`,
      };
}

function isPortTaken(url: string): Promise<boolean> {
  const { hostname, port } = new URL(url);
  const socket = connect({
    host: hostname.replace(/^\[|\]$/g, ""),
    port: Number(port || 80),
    signal: AbortSignal.timeout(1000),
  });
  return once(socket, "connect")
    .then(
      () => true,
      () => false,
    )
    .finally(() => socket.destroy());
}

/** Finds a part of the store that a restore or a run as root has left to another user. */
async function foreignPart(
  home: string,
  dataDirectory: string,
): Promise<{ readonly path: string; readonly owner: number } | undefined> {
  const ownerOf = async (path: string): Promise<number | undefined> =>
    (await stat(path).catch(() => undefined))?.uid;
  const owner = await ownerOf(join(home, "config", "keys"));
  // Root can use everything.
  if (!owner) return undefined;
  for (const path of ["", "log", "state", "blobs", "lock"].map((part) => join(dataDirectory, part)))
    if (((await ownerOf(path)) ?? owner) !== owner) return { path, owner };
  return undefined;
}
