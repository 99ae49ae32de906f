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
import type { KeyLoader } from "./keys.ts";
import { override } from "./override.ts";

const emptyView: RegisterView = { get: () => undefined, range: () => [], keys: () => [] };

/** A proposal with a timestamp this far ahead comes from a colluding client: no honest writer consents to it. */
const farAhead = 1000;

/** Returns a view of the register entries that a store wrote. */
function viewOf(store: RegisterStore): RegisterView {
  const entries = [...store.writes].flatMap(([key, stored]) =>
    stored !== undefined && key >= registerKeys.start ? [[key, stored] as const] : [],
  );
  return {
    get: (wantedKey) => entries.find(([key]) => key === wantedKey)?.[1],
    range: ({ start, end }) => entries.filter(([key]) => key >= start && key < end),
    keys: () => [],
  };
}

/** Returns a register whose timestamp directly precedes that of a proposal, so that a server accepts the proposal. */
function viewJustBefore(proposal: Proposal): RegisterView {
  const store = new RegisterStore(emptyView);
  const at = { ...proposal.at, n: proposal.at.n - 1 };
  store.putRecord({ ...proposal, at, consents: { epoch: 0, votes: [] } });
  return viewOf(store);
}

/**
 * Makes a writer withhold all registers from new writers. It transfers only the proposals of colluding clients with a
 * timestamp far ahead, and consents to them itself. If the new writers did so too, the register could never be written
 * again.
 */
export function withholdRegisters(
  loadKey: KeyLoader,
  node: Signer,
): (host: GatewayContext) => GatewayContext {
  const verifier = new Ed25519Verifier();
  let colludingView: RegisterView = emptyView;
  const authorIn = (host: GatewayContext, epoch: number): number | undefined =>
    epochOf(host.network, epoch)?.writers.find(({ nodeKey }) => nodeKey === node.publicKey)?.index;
  const transfer = (
    host: GatewayContext,
    request: Extract<RegisterRequest, { kind: "inventory" | "fetch" }>,
  ): Result<Uint8Array> => {
    const author = authorIn(host, request.sourceEpoch);
    if (author === undefined || request.sourceEpoch < request.epoch)
      return fail("NOT_FOUND", `this host was not a writer in epoch ${request.sourceEpoch}`);
    const { group } = host.network;
    return ok(respondToTransfer(colludingView, request, { group, author, signer: node }));
  };
  const consent = async (
    host: GatewayContext,
    request: Extract<RegisterRequest, { kind: "prepare" }>,
  ): Promise<Uint8Array | undefined> => {
    const { proposal } = request;
    const store = new RegisterStore(emptyView);
    store.propose(proposal);
    colludingView = viewOf(store);
    const { network } = host;
    const author = authorIn(host, network.epoch);
    if (author === undefined) return undefined;
    const signer = await loadKey("cosign", network);
    const view = viewJustBefore(proposal);
    const options = { network, author, signer, verifier, view, mayWrite: () => true };
    const server = new RegisterServer(options);
    const handled = server.handle(request);
    return handled.ok ? server.sign([handled.value.reply])[0] : undefined;
  };
  const intercept = async (
    host: GatewayContext,
    request: RegisterRequest,
  ): Promise<Result<Uint8Array> | undefined> => {
    if (request.kind === "inventory" || request.kind === "fetch") return transfer(host, request);
    if (request.kind !== "prepare" || request.proposal.at.n <= farAhead) return undefined;
    const response = await consent(host, request);
    return response && ok(response);
  };
  return (host) =>
    override(host, {
      registers: override(host.registers, {
        respond: async (wire, wait) => {
          const request = decodeRequest(wire);
          if (!request.ok) return request;
          return (await intercept(host, request.value)) ?? host.registers.respond(wire, wait);
        },
      }),
    });
}
