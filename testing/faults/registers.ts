import type { GatewayContext } from "../../src/app/host/node/index.ts";
import { fail, ok, type Result } from "../../src/core/base/index.ts";
import { epochOf } from "../../src/core/committee/index.ts";
import { Ed25519Verifier, type Signer } from "../../src/core/crypto/index.ts";
import {
  decodeRequest,
  type Proposal,
  type RegisterRequest,
  RegisterServer,
  RegisterStore,
  type RegisterView,
  registerKeys,
  respondToTransfer,
} from "../../src/core/register/index.ts";
import type { KeyOf } from "./keys.ts";
import { over } from "./over.ts";

const nothing: RegisterView = { get: () => undefined, range: () => [], keys: () => [] };

/** A proposal for a time that is this far ahead comes from a friend: no honest writer consents to it. */
const farAhead = 1000;

/** A view of what a shelf wrote under the keys of registers. */
function viewOf(shelf: RegisterStore): RegisterView {
  const made = [...shelf.writes].flatMap(([key, stored]) =>
    stored !== undefined && key >= registerKeys.start ? [[key, stored] as const] : [],
  );
  return {
    get: (wanted) => made.find(([key]) => key === wanted)?.[1],
    range: ({ start, end }) => made.filter(([key]) => key >= start && key < end),
    keys: () => [],
  };
}

/** A register that stands right before the time of a proposal, so that a server finds nothing wrong with it. */
function rightBefore(proposal: Proposal): RegisterView {
  const shelf = new RegisterStore(nothing);
  const at = { ...proposal.at, n: proposal.at.n - 1 };
  shelf.putRecord({ ...proposal, at, consents: { epoch: 0, votes: [] } });
  return viewOf(shelf);
}

/**
 * Makes a writer deny all registers to new writers. It hands over nothing but the proposals of its friends for a time far
 * ahead, and consents to them itself. If the new writers did so too, nobody could write the name again.
 */
export function forgetful(keyOf: KeyOf, node: Signer): (host: GatewayContext) => GatewayContext {
  const verifier = new Ed25519Verifier();
  let ofFriends: RegisterView = nothing;
  const authorIn = (host: GatewayContext, epoch: number): number | undefined =>
    epochOf(host.network, epoch)?.writers.find(({ nodeKey }) => nodeKey === node.publicKey)?.index;
  const handOver = (
    host: GatewayContext,
    request: Extract<RegisterRequest, { kind: "inventory" | "fetch" }>,
  ): Result<Uint8Array> => {
    const author = authorIn(host, request.sourceEpoch);
    if (author === undefined || request.sourceEpoch < request.epoch)
      return fail("NOT_FOUND", `this host was not a writer in epoch ${request.sourceEpoch}`);
    const { group } = host.network;
    return ok(respondToTransfer(ofFriends, request, { group, author, signer: node }));
  };
  const consent = async (
    host: GatewayContext,
    request: Extract<RegisterRequest, { kind: "prepare" }>,
  ): Promise<Uint8Array | undefined> => {
    const { proposal } = request;
    const shelf = new RegisterStore(nothing);
    shelf.propose(proposal);
    ofFriends = viewOf(shelf);
    const { network } = host;
    const author = authorIn(host, network.epoch);
    if (author === undefined) return undefined;
    const signer = await keyOf("cosign", network);
    const view = rightBefore(proposal);
    const friend = { network, author, signer, verifier, view, mayWrite: () => true };
    const server = new RegisterServer(friend);
    const handled = server.handle(request);
    return handled.ok ? server.sign([handled.value.reply])[0] : undefined;
  };
  const answer = async (
    host: GatewayContext,
    request: RegisterRequest,
  ): Promise<Result<Uint8Array> | undefined> => {
    if (request.kind === "inventory" || request.kind === "fetch") return handOver(host, request);
    if (request.kind !== "prepare" || request.proposal.at.n <= farAhead) return undefined;
    const said = await consent(host, request);
    return said && ok(said);
  };
  return (host) =>
    over(host, {
      registers: over(host.registers, {
        respond: async (wire, wait) => {
          const asked = decodeRequest(wire);
          if (!asked.ok) return asked;
          return (await answer(host, asked.value)) ?? host.registers.respond(wire, wait);
        },
      }),
    });
}
