import { shellQuote } from "../../../core/base/index.ts";
import { descriptorUse, isProcessStopped, lockHolder } from "../../../io/files/index.ts";
import { descriptorCure, type LocalHost } from "../../shared/health/index.ts";
import { readLastFailure } from "./last-failure.ts";

/** A process with so few free descriptors cannot respond. */
const freeDescriptorsMin = 4;

/** Says why the host of a home does not respond on its own port. */
export async function explainSilence({
  home,
  nodeKey,
  ownUrl,
}: Pick<LocalHost, "home" | "nodeKey" | "ownUrl">): ReturnType<LocalHost["explainSilence"]> {
  const holder = nodeKey === undefined ? undefined : await lockHolder(nodeKey);
  if (holder === undefined) return explainAbsence(home);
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

async function explainAbsence(home: string): ReturnType<LocalHost["explainSilence"]> {
  const failure = await readLastFailure(home);
  const start = `start its service, or the smalti serve command that ran it, or: smalti start --home ${shellQuote(home)}`;
  return failure === ""
    ? { why: "it does not run", next: start }
    : {
        why: `it does not run, and its last error was: ${failure}`,
        next: `correct that; then ${start}`,
      };
}
