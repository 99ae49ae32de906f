import type { Network } from "../../../core/committee/index.ts";
import { call, uploadEndpoint } from "../../shared/api/index.ts";
import { conclusion, type HealthFinding } from "../../shared/health/index.ts";
import { frameOf, linkedAbort } from "../../shared/http/index.ts";

const timeoutMs = 6000;

/** Whether a writer finishes its response to a streamed upload. It refuses this one, which has no record. */
async function respondsToUpload(url: string): Promise<boolean> {
  async function* body(): AsyncGenerator<Uint8Array> {
    yield frameOf(new Uint8Array(0));
  }
  const { signal, abort } = linkedAbort(undefined);
  const timer = setTimeout(abort, timeoutMs);
  await call(url, uploadEndpoint, {}, { body: body(), signal }).catch(() => undefined);
  clearTimeout(timer);
  return !signal.aborted;
}

/** Reports the writers among `servers` that hold up publishers. */
export async function uploadFindings(
  { writers }: Network,
  servers: readonly string[],
): Promise<readonly HealthFinding[]> {
  const findings = writers.map(async ({ name, http }) => {
    const url = http.replace(/\/+$/, "");
    if (!servers.includes(url) || (await respondsToUpload(url))) return [];
    const why = `${name} does not respond to an upload, which delays publishers that try it first`;
    const next = `correct a proxy in front of that host, or: smalti member replace ${name} REQUEST`;
    return [conclusion("upload-stalled", why, next, name)];
  });
  return (await Promise.all(findings)).flat();
}
