import { CodedError, equalBytes, ok, type PublicKey } from "../../../../core/base/index.ts";
import { verifyConsistency } from "../../../../core/crypto/index.ts";
import {
  type LogWitnessPolicy,
  quorumValue,
  verifyWitnessedLog,
  type WitnessedLog,
} from "../../../../core/log-witness/index.ts";
import { decodeStateBody } from "../../../../core/mirror/index.ts";
import type { Trust, VerifiedHead } from "../../../../core/proof/index.ts";
import { call, logWitnessesEndpoint } from "../../../shared/api/index.ts";
import { fanOut, type JsonObject, OrderedSelector } from "../../../shared/http/index.ts";
import { NoHonestServerError, type ServerPool, smallHedgeMs } from "../read/server-pool.ts";
import { withLease } from "./head-proofs.ts";
import { consistencyFromTiles } from "./tiles.ts";

/** Which log witnesses a client requires. */
export interface LogWitnessOptions {
  /** The result of `parseLogWitnessPolicy`. */
  readonly policy: LogWitnessPolicy;
  /** Called when an earlier height is used, because the witnesses have not cosigned the newest. */
  readonly onLag?: (heights: { readonly witnessed: number; readonly newest: number }) => void;
}

type Log = Pick<WitnessedLog, "size" | "root">;

/**
 * Selects states that a quorum of log witnesses has cosigned. A cosignature covers all earlier states of its log, so
 * witnesses of a busy log need not have cosigned the same checkpoint.
 */
export class WitnessedHeads {
  readonly #options: LogWitnessOptions;
  readonly #pool: ServerPool;
  readonly #trust: Trust;
  /** The longest log that each witness cosigned. Bound: the witnesses of the policy, `logWitnessesMax`. */
  readonly #logs = new Map<PublicKey, WitnessedLog>();

  constructor(options: LogWitnessOptions, pool: ServerPool, trust: Trust) {
    this.#options = options;
    this.#pool = pool;
    this.#trust = trust;
  }

  /** The newest height that a quorum has cosigned; −1 if there is none. */
  get #height(): number {
    return quorumValue(this.#options.policy, (key) => this.#logs.get(key)?.height);
  }

  /** Returns `newest`, or else the last witnessed state before it. Throws LOG_NOT_COSIGNED. */
  async upTo(newest: VerifiedHead): Promise<VerifiedHead> {
    await this.#refresh(0);
    const height = Math.min(this.#height, newest.height);
    const covered =
      height === newest.height ? await this.#covered(newest, newest.logSize - 1) : undefined;
    const head = covered ?? (await this.at(height));
    if (height < newest.height) this.#options.onLag?.({ witnessed: height, newest: newest.height });
    return head;
  }

  /** Returns the state at a height, if it is witnessed. Throws LOG_NOT_COSIGNED. */
  async at(height: number): Promise<VerifiedHead> {
    if (height > this.#height) await this.#refresh(height);
    const { sources, timeoutMs } = this.#pool;
    let refusal: CodedError | undefined;
    const attempt = async (server: string, signal: AbortSignal) => {
      const head = await sources.head(server, height, { timeoutMs, signal });
      if (!head.ok) return head;
      const covered = await this.#covered(
        head.value.verified,
        Number(head.value.json["leafIndex"]),
      );
      if (covered !== undefined) return ok(covered);
      refusal = new CodedError(
        "LOG_NOT_COSIGNED",
        `${server} does not prove that its height ${height} is in the log that the witnesses cosigned: the writers may have forked the log; try other servers, and tell the operators`,
      );
      throw refusal;
    };
    return this.#pool
      .first<VerifiedHead>(`the witnessed state at height ${height}`, attempt, {
        hedgeMs: smallHedgeMs,
      })
      .catch((error: unknown) => {
        throw refusal ?? error;
      });
  }

  /** Collects cosignatures from all servers. Throws unless a quorum has reached `height`. */
  async #refresh(height: number): Promise<void> {
    const { servers, timeoutMs } = this.#pool;
    const { responses } = await fanOut<string, void>({
      selector: new OrderedSelector(servers, { atOnce: servers.length }),
      request: async (server, { signal }) =>
        this.#add(await call(server, logWitnessesEndpoint, {}, { timeoutMs, signal })),
      graceMs: () => (this.#height < height ? timeoutMs : smallHedgeMs),
    });
    if (this.#height >= height) return;
    const missing = this.#options.policy.witnesses
      .filter(({ key }) => (this.#logs.get(key)?.height ?? -1) < height)
      .map(({ name }) => name);
    throw new CodedError(
      "LOG_NOT_COSIGNED",
      responses.size === 0
        ? "no server offers cosignatures of log witnesses; static mirrors have none, so add a writer with --from"
        : `too few log witnesses have cosigned ${height === 0 ? "this log" : `height ${height}`} (missing: ${missing.join(", ")}): they lag behind, or refuse a fork; a writer shows why at ${logWitnessesEndpoint.route}`,
    );
  }

  #add(rows: readonly JsonObject[]): void {
    const { network, verifier } = this.#trust;
    for (const { key } of this.#options.policy.witnesses) {
      const row = rows.find((candidate) => candidate["key"] === key);
      const log = row && verifyWitnessedLog(row, { origin: network.origin, key, verifier });
      if (log === undefined) continue;
      const known = this.#logs.get(key) ?? log;
      if ((log.size - known.size || log.timeS - known.timeS) >= 0) this.#logs.set(key, log);
    }
  }

  /** Returns the head if its state is in the logs of a quorum. Its lease is then no later than their cosignatures. */
  async #covered(head: VerifiedHead, leafIndex: number): Promise<VerifiedHead | undefined> {
    const times = new Map<PublicKey, number>();
    const certified = { size: head.logSize, root: head.logRoot };
    const check = async ([key, log]: readonly [PublicKey, WitnessedLog]): Promise<void> => {
      if (
        log.state === head.state ||
        (leafIndex < log.size && (await this.#areConsistent(log, certified)))
      )
        times.set(key, log.timeS);
    };
    await Promise.all([...this.#logs].map(check));
    const timeS = quorumValue(this.#options.policy, (key) => times.get(key));
    return timeS < 0 ? undefined : withLease(head, Math.min(head.leaseS, timeS));
  }

  /** Whether any server proves that one log is a prefix of the other. */
  async #areConsistent(a: Log, b: Log): Promise<boolean> {
    if (a.size === b.size) return equalBytes(a.root, b.root);
    const [older, newer] = a.size < b.size ? [a, b] : [b, a];
    const { sources, timeoutMs } = this.#pool;
    const attempt = async (server: string, signal: AbortSignal) => {
      const proof = await consistencyFromTiles(
        (tile) => sources.of(server).tile(tile, { timeoutMs, signal }),
        { from: older.size, to: newer.size },
      );
      if (verifyConsistency(older, newer, proof)) return ok(true);
      // The witness may be at fault, so the server does not count as dishonest.
      throw new CodedError("UNPROVEN", "its log differs from that of a witness");
    };
    return this.#pool
      .first<boolean>("a consistency proof", attempt, { hedgeMs: smallHedgeMs })
      .catch((error: unknown) => {
        if (error instanceof NoHonestServerError) return false;
        throw error;
      });
  }
}

/** Whether a verified path proof starts from the trees of this head. */
export function isProofOf(head: VerifiedHead, { body }: { readonly body: Uint8Array }): boolean {
  const state = decodeStateBody(body);
  return state.ok && state.value.trees === head.trees;
}
