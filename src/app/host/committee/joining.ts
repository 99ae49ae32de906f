import { messageOf } from "../../../core/base/index.ts";
import type { Member } from "../../../core/committee/index.ts";
import { joinerOf, type Network } from "../../../core/committee/index.ts";
import { encodeReady } from "../../../core/mirror/index.ts";
import type { LoadedKey } from "../../../io/files/index.ts";
import { call, reportReadyEndpoint } from "../../shared/api/index.ts";
import { every, type Service } from "../../shared/async/index.ts";
import type { Role } from "../loop/index.ts";
import type { CatchUp } from "../sync/index.ts";
import type { Log } from "../telemetry/index.ts";
import { loadRoleKeys } from "./epoch-keys.ts";

/** Interval at which a joining host checks whether it has everything that a writer needs, milliseconds. */
const pollEveryMs = 1000;

interface JoiningDeps {
  readonly network: Network;
  readonly nodeKey: LoadedKey;
  readonly role: Role;
  readonly catchUp: Pick<CatchUp, "isCurrent">;
  /** Whether this host has all content of the heights that it retains. */
  readonly content: { readonly isComplete: boolean };
  readonly keysDirectory: string;
  /** Whether this host could open its port for the other writers. */
  readonly canListen: () => Promise<boolean>;
  readonly log: Log;
}

/** Reports that a joining host is ready, once it has everything that a writer needs. The writers order the report. */
export class Joining implements Service {
  readonly #deps: JoiningDeps;
  #lastReason: string | undefined;
  #hasWaited = false;

  constructor(deps: JoiningDeps) {
    this.#deps = deps;
  }

  start(signal: AbortSignal): void {
    void every(pollEveryMs, signal, () => this.#poll(signal));
  }

  /** This host as a member, if the administrators decided that it joins, and its report is not ordered yet. */
  get #awaited(): Member | undefined {
    const { role, nodeKey } = this.#deps;
    const { planned, ready } = role.state.membership;
    const key = nodeKey.publicKey;
    if (ready.has(key)) return undefined;
    return planned.map(({ change }) => joinerOf(change)).find((member) => member?.nodeKey === key);
  }

  /** Returns why this host would fail to start as a writer. */
  async #obstacle(member: Member): Promise<string | undefined> {
    if (!(await this.#deps.canListen())) return "the address of [net] listen is wrong or in use";
    return loadRoleKeys(member, this.#deps.keysDirectory).then(
      () => undefined,
      (error: unknown) => `${messageOf(error)}; a former writer needs a new home`,
    );
  }

  async #poll(signal: AbortSignal): Promise<void> {
    const member = this.#awaited;
    const { network, nodeKey, log, catchUp, content } = this.#deps;
    if (member === undefined || !content.isComplete) return;
    if (!catchUp.isCurrent) {
      if (!this.#hasWaited)
        log.info({}, "this host joins once it has a checkpoint that is recent by its clock");
      this.#hasWaited = true;
      return;
    }
    const reason = await this.#obstacle(member);
    if (reason !== undefined) {
      if (reason !== this.#lastReason) log.error({ reason }, "this host cannot join");
      this.#lastReason = reason;
      return;
    }
    const body = encodeReady(network, nodeKey.signer);
    // Sent to all writers, since some may be faulty or offline. One honest writer is enough to get it ordered.
    const requests = network.writers.map(({ http }) =>
      call(http, reportReadyEndpoint, {}, { body, timeoutMs: 5000, signal }),
    );
    const results = await Promise.allSettled(requests);
    if (results.some(({ status }) => status === "fulfilled"))
      log.info({}, "this host has everything that a writer needs, and reported it to the writers");
  }
}
