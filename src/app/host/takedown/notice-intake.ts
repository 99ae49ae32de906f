import type { FastifyInstance } from "fastify";
import { type Digest, fail, hasRule, limits, ok, type Result } from "../../../core/base/index.ts";
import type { Network } from "../../../core/committee/index.ts";
import type { Verifier } from "../../../core/crypto/index.ts";
import {
  messageKinds,
  readTakedown,
  takedownHistoryFault,
  takedownSignersFault,
} from "../../../core/mirror/index.ts";
import { takedownEndpoint } from "../../shared/api/index.ts";
import { FairLimiter, RecentActions } from "../../shared/async/index.ts";
import { bodyOf, runFairly, sendResult } from "../gateway/index.ts";
import type { Role } from "../loop/index.ts";
import { isOutdatedClient, type RepositoryGuard } from "../repository-guard/index.ts";
import type { Archive } from "../store/index.ts";
import type { WithheldContent } from "./withheld-content.ts";

/** A notice is not submitted again within this time, milliseconds. Each signer may send `noticesMax` in it. */
const resubmitAfterMs = 10_000;
const noticesMax = 256;

interface IntakeDeps {
  readonly network: Network;
  readonly verifier: Verifier;
  readonly role: Role;
  readonly archive: Pick<Archive, "outcome">;
  readonly takedowns: WithheldContent;
  readonly repositories: Pick<RepositoryGuard, "noticeRefusal">;
}

/** Submits valid takedown notices to consensus, also on a writer that does not follow them itself. */
export class NoticeIntake {
  readonly #deps: IntakeDeps;
  readonly #recent = new RecentActions(resubmitAfterMs, noticesMax);

  constructor(deps: IntakeDeps) {
    this.#deps = deps;
  }

  /** Error codes: those of the record and of its rules; TOO_EARLY, NOT_A_WRITER, STOPPED, NOT_SIGNING, BUSY, CLIENT_TOO_OLD. */
  async submit(
    message: Uint8Array,
    { isOutdated }: { readonly isOutdated: boolean },
  ): Promise<Result<{ readonly id: Digest }>> {
    const { network, verifier, role, archive, takedowns, repositories } = this.#deps;
    const { state, submitFault } = role;
    if (!hasRule("takedowns", state))
      return fail(
        "TOO_EARLY",
        `takedown notices need protocol version 4, and this network runs ${state.protocol}. Each operator can use --local until the administrators have run: smalti epoch upgrade`,
      );
    const takedown = readTakedown(message, network.group, verifier);
    if (!takedown.ok) return takedown;
    const { id, record } = takedown.value;
    if (archive.outcome(id) !== undefined) return ok({ id });
    const { threshold } = network.configuration;
    const tsMs = Math.max(state.tsMs, Date.now());
    const error =
      submitFault ??
      takedownSignersFault(takedown.value, {
        policy: state.policy,
        protocol: state.protocol,
        threshold,
        tsMs,
        verifier,
      }) ??
      takedownHistoryFault(record, takedowns.notices(record.content));
    if (error !== undefined) return { ok: false, error };
    if (isOutdated) {
      const refusal = await repositories.noticeRefusal(record);
      // The state may have changed meanwhile, so the other checks are repeated.
      return refusal ?? this.submit(message, { isOutdated: false });
    }
    const status = this.#recent.begin(id, record.signer);
    if (status === "full") return fail("BUSY", "too many notices at once; retry in a few seconds");
    if (status === "new") role.order(messageKinds.takedown, message);
    return ok({ id });
  }
}

/** Registers the route that takes notices. */
export function noticeRoutes(server: FastifyInstance, current: () => NoticeIntake): void {
  // The notice of an outdated client costs a search for its content, and anybody who has it can repeat it.
  const searches = new FairLimiter(1);
  server.post(
    takedownEndpoint.route,
    { bodyLimit: limits.messageBytesMax },
    async (request, reply) => {
      const isOutdated = isOutdatedClient(request.headers);
      const submit = (): ReturnType<NoticeIntake["submit"]> =>
        current().submit(bodyOf(request), { isOutdated });
      return sendResult(
        reply,
        await (isOutdated ? runFairly(request, searches, submit) : submit()),
      );
    },
  );
}
