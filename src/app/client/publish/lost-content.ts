import { CodedError, type Digest, messageOf } from "../../../core/base/index.ts";
import {
  call,
  supplySuspectEndpoint,
  suspectsEndpoint,
  suspectsPerPage,
} from "../../shared/api/index.ts";
import { longResponse, ServerError } from "../../shared/http/index.ts";
import { requestEach } from "../verify/index.ts";
import { readRange } from "./delta-upload.ts";

/** Pages of suspects that are read from one host. */
const pagesMax = 100;
const listTimeoutMs = 5000;
/** The idle timeout of an upload: milliseconds, plus the time in which a slow disk makes the file durable. */
const supply = { timeoutMs: 10_000, storedBytesPerMs: 20_000 };

/** The outcome for one file and one host. */
export interface Supplied {
  readonly server: string;
  readonly file: string;
  /** Why the host did not take it. */
  readonly failure: string | undefined;
}

/** The content that hosts have lost, and the local files that can replace it. */
export class LostContent {
  /** Server → its suspects. Bound: `pagesMax` pages for each server. */
  readonly #suspects = new Map<string, ReadonlySet<Digest>>();
  /** Bound: the suspects. */
  readonly #files = new Map<Digest, { readonly file: string; readonly size: number }>();

  /** Asks hosts for their suspects. Calls `onIncomplete` for each host whose list it could not read to the end. */
  static async of(
    servers: readonly string[],
    onIncomplete: (server: string, reason: string) => void,
  ): Promise<LostContent> {
    const lost = new LostContent();
    const listed = await requestEach(servers, async (server, signal) => {
      const suspects = new Set<Digest>();
      lost.#suspects.set(server, suspects);
      try {
        for await (const digest of fetchSuspects(server, signal)) suspects.add(digest);
      } catch (error) {
        const isEarlierRelease = error instanceof ServerError && error.status === 404;
        if (!isEarlierRelease && !signal.aborted) onIncomplete(server, messageOf(error));
      }
    });
    for (const server of servers)
      if (!listed.has(server)) onIncomplete(server, "it takes far longer than the other hosts");
    return lost;
  }

  /** Notes a local file whose content is published. */
  offer(file: string, { digest, size }: { readonly digest: Digest; readonly size: number }): void {
    for (const suspects of this.#suspects.values())
      if (suspects.has(digest)) this.#files.set(digest, { file, size });
  }

  /** Uploads the offered files to the hosts that have lost them. After a failure, a host gets no more. */
  async *supply(): AsyncGenerator<Supplied> {
    for (const [server, suspects] of this.#suspects)
      for (const [digest, { file, size }] of this.#files) {
        if (!suspects.has(digest)) continue;
        const body = readRange(file, { start: 0, end: size }, () => undefined);
        const failure = await call(
          server,
          supplySuspectEndpoint,
          { digest },
          {
            body,
            ...longResponse,
            timeoutMs: supply.timeoutMs + Math.ceil(size / supply.storedBytesPerMs),
          },
        ).then(
          () => undefined,
          (error: Error) => error.message,
        );
        yield { server, file, failure };
        if (failure !== undefined) break;
      }
  }
}

async function* fetchSuspects(server: string, signal: AbortSignal): AsyncGenerator<Digest> {
  let after: Digest | undefined;
  for (let pages = 0; pages < pagesMax; pages++) {
    const page = await call(
      server,
      suspectsEndpoint,
      { after },
      { timeoutMs: listTimeoutMs, signal },
    );
    yield* page.map(({ digest }) => digest);
    if (page.length < suspectsPerPage) return;
    after = page.at(-1)?.digest;
  }
  throw new CodedError(
    "TOO_LARGE",
    `it has lost at least ${pagesMax * suspectsPerPage} files; its operator can supply them all: smalti blobs seed DIRECTORY`,
  );
}
