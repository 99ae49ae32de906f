import { defined, fail, messageOf, ok, type Result } from "../../../../core/base/index.ts";
import type { Trust, VerifiedHead } from "../../../../core/proof/index.ts";
import { headEndpoint } from "../../../shared/api/index.ts";
import type { JsonObject, RequestOptions } from "../../../shared/http/index.ts";
import { hasLocalCode } from "../../../shared/http/index.ts";
import { layoutOf } from "../../../shared/static-layout/index.ts";
import { PathHints } from "../static/path-hints.ts";
import { getMetadata, isPlainRefusal } from "../static/plain-http.ts";
import { StaticIndex } from "../static/static-index.ts";
import { otherHeightError, StaticSource } from "../static/static-source.ts";
import { verifyAcrossEpochs } from "../trust/epoch-trust.ts";
import { verifyAndKeepHead } from "../trust/head-proofs.ts";
import { hostSource, type Source } from "./source.ts";

/** A verified head, and its JSON as the server sent it. */
export interface ReceivedHead {
  readonly verified: VerifiedHead;
  readonly json: JsonObject;
}

/** The {@link Source} of each server of a pool. A server counts as a host until its head shows otherwise. */
export class Sources {
  readonly hints: PathHints = new PathHints();
  /** Without it, no head can be verified, and only hosts are usable. */
  trust: Trust | undefined;
  readonly #timeoutMs: number;
  /** Bound: the configured servers. */
  readonly #mirrors = new Map<string, StaticSource>();
  /** Servers that responded to the request for a head → whether their last request succeeded. Bound: the same. */
  readonly #isWorking = new Map<string, boolean>();
  #newestHeight = 0;

  constructor(timeoutMs: number) {
    this.#timeoutMs = timeoutMs;
  }

  of(server: string): Source {
    return this.#mirrors.get(server) ?? hostSource(server);
  }

  /** Fetches and verifies the head at `height`, by default the newest. */
  async head(
    server: string,
    height: number | undefined,
    options: RequestOptions,
  ): Promise<Result<ReceivedHead>> {
    const trust = defined(this.trust, "the trust of a client that reads heads");
    const request = {
      endpoint: headEndpoint,
      params: { height },
      likely: this.#mirrors.get(server)?.index.directory,
    };
    const { reply: json, directory } = await getMetadata(server, request, options).catch(
      (error: unknown) => {
        if (isPlainRefusal(error)) this.#isWorking.set(server, false);
        throw error;
      },
    );
    const isStatic = layoutOf(json) !== undefined;
    const head = await verifyAcrossEpochs(
      trust,
      server,
      () => verifyAndKeepHead(trust, json, isStatic ? undefined : height),
      options.signal,
    );
    this.#isWorking.set(server, head.ok);
    if (!head.ok) return head;
    const verified = head.value;
    this.#newestHeight = Math.max(this.#newestHeight, verified.height);
    if (isStatic) this.#indexOf(server, directory, trust).add(verified, json);
    else this.#mirrors.delete(server);
    if (verified.trees !== undefined) this.hints.addNode(verified.trees, "");
    if ((height ?? verified.height) !== verified.height)
      throw otherHeightError(server, verified.height);
    return ok({ verified, json });
  }

  #indexOf(server: string, directory: string, trust: Trust): StaticIndex {
    const known = this.#mirrors.get(server)?.index;
    if (known?.directory === directory) return known;
    const hints = this.hints;
    const timeoutMs = this.#timeoutMs;
    hints.isEnabled = true;
    const refresh = () => this.head(server, undefined, { timeoutMs });
    const index = new StaticIndex({ directory, trust, hints, timeoutMs, refresh });
    const isLastResort = (): boolean =>
      index.newest.head.height >= this.#newestHeight &&
      ![...this.#isWorking].some(([other, isWorking]) => isWorking && !this.#mirrors.has(other));
    this.#mirrors.set(server, new StaticSource({ server, index, hints, isLastResort }));
    return index;
  }

  /** Runs a request. Repeats it if the server turns out to be a static mirror whose head had not arrived in time. */
  async attempt<T>(
    server: string,
    signal: AbortSignal,
    request: () => Promise<Result<T>>,
  ): Promise<Result<T>> {
    const wasStatic = this.#mirrors.has(server);
    let result: Result<T> | undefined;
    try {
      result = await request();
    } catch (error) {
      if (wasStatic && hasLocalCode(error, "WRONG_BYTES"))
        return fail("WRONG_BYTES", messageOf(error));
      if (wasStatic || !isPlainRefusal(error) || !(await this.#detect(server, signal))) throw error;
      result = await this.attempt(server, signal, request);
    } finally {
      if (this.#isWorking.has(server)) this.#isWorking.set(server, result?.ok === true);
    }
    return result;
  }

  async #detect(server: string, signal: AbortSignal): Promise<boolean> {
    if (this.trust !== undefined && !this.#isWorking.has(server))
      await this.head(server, undefined, { timeoutMs: this.#timeoutMs, signal }).catch(
        () => undefined,
      );
    return this.#mirrors.has(server);
  }
}
