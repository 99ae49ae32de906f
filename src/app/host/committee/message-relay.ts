import { fail, ok, type Result } from "../../../core/base/index.ts";
import type { Network } from "../../../core/committee/index.ts";
import { sha256 } from "../../../core/crypto/index.ts";
import { call, type Endpoint, type NoParams } from "../../shared/api/index.ts";
import { RecentActions } from "../../shared/async/index.ts";
import type { Role } from "../loop/index.ts";
import { OncePerCommit } from "./once-per-commit.ts";

/** An accepted message is not submitted again within this time, milliseconds. */
const resubmitAfterMs = 5000;
const forwardTimeoutMs = 2000;

/** A kind of message that shareholders send, and the endpoint at which writers accept it. */
export interface RelayChannel {
  /** One of `messageKinds`. */
  readonly kind: number;
  readonly endpoint: Endpoint<NoParams, unknown>;
  /** Different messages that one quota admits within `resubmitAfterMs`. */
  readonly messagesMax: number;
  /** Detail of the fault BUSY when a quota is used up. */
  readonly busyDetail: string;
}

interface RelayDeps {
  readonly network: Pick<Network, "writers">;
  readonly role: Role;
}

/**
 * Gets the messages of shareholders ordered, for embargoes and for threshold keys. A shareholder that has left the
 * committee cannot submit to consensus, so its `submit` forwards the message, and a current writer calls `accept`.
 */
export class MessageRelay {
  readonly #deps: RelayDeps;
  readonly #channel: RelayChannel;
  readonly #accepted: RecentActions;
  readonly #submissions = new OncePerCommit();

  constructor(deps: RelayDeps, channel: RelayChannel) {
    this.#deps = deps;
    this.#channel = channel;
    this.#accepted = new RecentActions(resubmitAfterMs, channel.messagesMax);
  }

  /**
   * Submits a forwarded message that the caller has verified. It must still be able to take effect: anybody can replay
   * old messages, and they would use up the `quota` of their sender. Error codes: NOT_A_WRITER, STOPPED, NOT_SIGNING, BUSY.
   */
  accept(wire: Uint8Array, quota: string): Result<{ readonly ok: true }> {
    const { role } = this.#deps;
    if (role.submitFault !== undefined) return { ok: false, error: role.submitFault };
    const name = sha256(wire);
    const status = this.#accepted.begin(name, quota);
    if (status === "full") return fail("BUSY", this.#channel.busyDetail);
    if (status === "new") this.submitLocally(name, this.#channel.kind, wire);
    return ok({ ok: true });
  }

  /** Submits this host's own message to consensus. If this host cannot, forwards it to all writers. */
  async submit(name: string, body: Uint8Array, signal: AbortSignal): Promise<void> {
    const { kind, endpoint } = this.#channel;
    if (this.submitLocally(name, kind, body)) return;
    const options = { body, timeoutMs: forwardTimeoutMs, signal };
    await Promise.allSettled(
      this.#deps.network.writers.map(({ http }) => call(http, endpoint, {}, options)),
    );
  }

  /** Submits a message of any kind, at most once per commit and `name`. Returns false if this host cannot submit. */
  submitLocally(name: string, kind: number, body: Uint8Array): boolean {
    const { role } = this.#deps;
    return this.#submissions.submit(name, role.state.commit.index, () => role.order(kind, body).ok);
  }
}
