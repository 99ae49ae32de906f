import { setTimeout as sleep } from "node:timers/promises";
import type { Network } from "../../../core/committee/index.ts";
import { call, uploadEndpoint } from "../../shared/api/index.ts";
import { conclusion, type HealthFinding } from "../../shared/health/index.ts";
import { frameOf, linkedAbort, ServerError } from "../../shared/http/index.ts";
import { rateLimitCure } from "./blame.ts";

/** How long a writer may take to refuse an upload, and a proxy to refuse its size; milliseconds. */
const timeoutsMs = { whole: 6000, announced: 1000 };
/** Proxies that limit uploads refuse this length before they read the body. */
const announcedBytes = 2 ** 32;

/** Starts an upload without a record, which every writer refuses. Returns the error; `undefined` without a response. */
async function tryUpload(url: string, kind: keyof typeof timeoutsMs): Promise<unknown> {
  const { signal, abort } = linkedAbort(undefined);
  async function* body(): AsyncGenerator<Uint8Array> {
    yield frameOf(new Uint8Array(0));
    if (kind === "announced") await sleep(timeoutsMs.announced, undefined, { signal });
  }
  const headers: Record<string, string> =
    kind === "whole" ? {} : { "content-length": String(announcedBytes) };
  const timer = setTimeout(abort, timeoutsMs[kind]);
  const result = await call(url, uploadEndpoint, {}, { body: body(), headers, signal }).catch(
    (error: unknown) => error,
  );
  const hasTimedOut = signal.aborted;
  clearTimeout(timer);
  abort();
  return hasTimedOut ? undefined : result;
}

/** A host gives its refusals a code. */
const isOfProxy = (error: unknown): error is ServerError =>
  error instanceof ServerError && error.code === "HTTP";

async function findUploadFault(name: string, url: string): Promise<readonly HealthFinding[]> {
  const [whole, announced] = await Promise.all([
    tryUpload(url, "whole"),
    tryUpload(url, "announced"),
  ]);
  if (whole === undefined) {
    const why = `${name} does not respond to an upload, which delays publishers that try it first`;
    const next = `correct a proxy in front of that host, or: smalti member replace ${name} REQUEST`;
    return [conclusion("upload-stalled", why, next, name)];
  }
  if (isOfProxy(whole) && [429, 503].includes(whole.status)) {
    const why = `the proxy of ${name} at ${url} limits the rate of requests (HTTP ${whole.status})`;
    return [conclusion("url-faulty", why, rateLimitCure, name)];
  }
  const [why, next] = isOfProxy(whole)
    ? [
        `refuses uploads (HTTP ${whole.status})`,
        "let the proxy pass on POST and PUT requests, with bodies of unknown length",
      ]
    : [
        "refuses large uploads (HTTP 413)",
        "remove its limit on request bodies (nginx: client_max_body_size 0)",
      ];
  const isRefused = isOfProxy(whole) || (isOfProxy(announced) && announced.status === 413);
  return isRefused
    ? [conclusion("upload-refused", `the proxy of ${name} at ${url} ${why}`, next, name)]
    : [];
}

/** Reports the writers among `servers` that hold up publishers. */
export async function uploadFindings(
  { writers }: Network,
  servers: readonly string[],
): Promise<readonly HealthFinding[]> {
  const findings = writers.map(({ name, http }) => {
    const url = http.replace(/\/+$/, "");
    return servers.includes(url) ? findUploadFault(name, url) : [];
  });
  return (await Promise.all(findings)).flat();
}
