import { CodedError, concatBytes, PieceList } from "../../../core/base/index.ts";

export interface Fetched {
  readonly bytes: Uint8Array;
  readonly status: number;
  readonly lastModified: string | null;
}

/** Plain web servers send no Cache-Control, so a browser would guess how long it may keep a file. */
export const revalidate = { cache: "no-cache" } as RequestInit;

/** Idle timeout of a request, milliseconds. */
const timeoutMs = 15_000;

/** Fetches a response body, and stops after `bytesMax` + 1 bytes: a dishonest server may send forever. */
export async function fetchBytes(
  url: string,
  bytesMax: number,
  init: RequestInit = {},
): Promise<Fetched> {
  const stop = new AbortController();
  const onTimeout = (): void =>
    stop.abort(new CodedError("SILENT", `${url}: no byte within ${timeoutMs} ms`));
  let timer = setTimeout(onTimeout, timeoutMs);
  const received = new PieceList();
  try {
    const { body, status, headers } = await fetch(url, { ...init, signal: stop.signal });
    const reader = body?.getReader();
    for (let next = await reader?.read(); next?.value; next = await reader?.read()) {
      clearTimeout(timer);
      timer = setTimeout(onTimeout, timeoutMs);
      received.push(next.value);
      if (received.length <= bytesMax) continue;
      stop.abort();
      break;
    }
    return {
      bytes: concatBytes(received.pieces).subarray(0, bytesMax + 1),
      status,
      lastModified: headers.get("last-modified"),
    };
  } finally {
    clearTimeout(timer);
  }
}
