import { conclusion, type HealthFinding } from "../../app/shared/health/index.ts";
import { type HostProbe, shortUrl } from "./host-probe.ts";
import { askJson, type Json, ResponseError, rowsIn, textIn } from "./request.ts";

export const trimSlashes = (url: string): string => url.replace(/\/+$/, "");

/** The readers that the seed hosts list. A list stays in force until its host sends another. */
export class HostLists {
  /** By URL. Bound: two for each seed. */
  readonly #lists = new Map<string, Json>();
  /** The seeds whose last request failed. Bound: the seeds. */
  readonly #failed = new Set<string>();

  get findings(): readonly HealthFinding[] {
    return [...this.#failed].map((seed) =>
      conclusion(
        "not-probed",
        `${shortUrl(seed)} did not list its readers`,
        "open this page on another host",
      ),
    );
  }

  /** The mirrors and neighbours that a host knows, and itself. */
  async readersKnownTo(seed: string): Promise<readonly HostProbe[]> {
    this.#failed.delete(seed);
    const [mirrors, neighbours] = await Promise.all([
      this.#fetch(seed, "mirrors"),
      this.#fetch(seed, "neighbours"),
    ]);
    const rows = [neighbours, ...rowsIn(mirrors, "mirrors"), ...rowsIn(neighbours, "neighbours")];
    return rows.flatMap((row): readonly HostProbe[] => {
      const url = textIn(row, "url") ?? "";
      if (!/^https?:\/\//.test(url)) return [];
      return [{ url: trimSlashes(url), name: shortUrl(url), isWriter: false, key: undefined }];
    });
  }

  async #fetch(seed: string, name: string): Promise<Json> {
    const url = `${seed}/.smalti/${name}.json`;
    try {
      this.#lists.set(url, await askJson(url));
    } catch (error) {
      // A proxy has no such lists.
      if (!(error instanceof ResponseError && error.status === 404)) this.#failed.add(seed);
    }
    return this.#lists.get(url) ?? {};
  }
}
