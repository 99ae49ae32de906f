import { randomBytes } from "node:crypto";
import { SimStateStore } from "../../../sim/kernel/stores.ts";
import { RegisterClient, type RegisterTransport } from "../../../src/app/client/registers/index.ts";
import { RegisterReplica } from "../../../src/app/host/register-server/index.ts";
import { CodedError, type Digest, toHex } from "../../../src/core/base/index.ts";
import { type Network, successorOf } from "../../../src/core/committee/index.ts";
import { decodeRequest, type RegisterRequest } from "../../../src/core/register/index.ts";
import { responseTo, signReplies } from "../../../src/core/register/response.ts";
import { type RegisterServers, signer, verifier } from "./register-servers.ts";

/** The answer of a lying server: a body that it signs, an error, or `undefined` for the correct answer. */
export type Lie = (
  author: number,
  request: RegisterRequest,
) => Uint8Array | Error | undefined | Promise<Error>;

/** Factor by which timers run faster. */
const haste = 50;
const refused = (code: string): Error => Object.assign(new CodedError(code, code), { status: 409 });

const wayBeside = {
  advance: () => Promise.resolve(false),
  later: (ms: number, run: () => void) => {
    const timer = setTimeout(run, ms / haste);
    return () => clearTimeout(timer);
  },
  nonce: () => toHex(randomBytes(32)) as Digest,
  below: (n: number) => Math.floor(Math.random() * n),
};

function requestIn(wire: Uint8Array): RegisterRequest {
  const request = decodeRequest(wire);
  if (!request.ok) throw refused(request.error.code);
  return request.value;
}

/** Returns a client of servers, some of which may lie. */
export function clientOf(net: RegisterServers, lie: Lie = () => undefined): RegisterClient {
  const way: RegisterTransport = {
    network: net.network,
    ask: async ({ index }, wire) => {
      const [author, request] = [Number(index), requestIn(wire)];
      const said = await lie(author, request);
      if (said instanceof Error) throw said;
      if (said !== undefined)
        return signedBy(net.network, { author, role: "cosign" }, { request, body: said });
      const handled = net.servers[author]?.handle(request);
      if (handled?.ok !== true) throw refused(handled?.error.code ?? "");
      net.stores[author]?.write(handled.value.writes);
      return net.servers[author]?.sign([handled.value.reply])[0] ?? new Uint8Array(0);
    },
    ...wayBeside,
  };
  return new RegisterClient({ way, verifier });
}

function signedBy(
  { group }: Network,
  { author, role }: { readonly author: number; readonly role: string },
  { request, body }: { readonly request: RegisterRequest; readonly body: Uint8Array },
): Uint8Array {
  const { epoch, nonce } = request;
  const by = { author, signer: signer(`${role} ${author}`) };
  return signReplies([responseTo({ group, epoch, nonce }, body)], by)[0] ?? new Uint8Array(0);
}

/** Returns the network of the next epoch, with the hosts of these numbers as members. */
export function nextOf(network: Network, numbers: readonly number[]): Network {
  const epoch = network.epoch + 1;
  const members = numbers.map((i) => ({
    name: `w${i}`,
    address: `w${i}:1`,
    http: `http://w${i}`,
    labels: {},
    nodeKey: signer(`node ${i}`).publicKey,
    blockKey: signer(`block ${i} ${epoch}`).publicKey,
    cosignKey: signer(`cosign ${i} ${epoch}`).publicKey,
  }));
  const commit = { index: epoch, digest: "0".repeat(64) as Digest };
  const next = successorOf(network, {
    configuration: { ...network.configuration, epoch, members },
    at: { size: epoch, root: new Uint8Array(32), note: "", commit },
    tsMs: 1 + epoch,
  });
  if (!next.ok) throw new Error(next.error.detail);
  return next.value;
}

/** Hosts with registers, which send requests to one another and enter epochs on command. */
export class RegisterHosts {
  readonly stores: readonly SimStateStore[];
  readonly replicas: readonly RegisterReplica[];
  readonly founders: RegisterServers;
  /** The lies of the first committee's members to hosts that take over their registers. */
  lie: Lie = () => undefined;
  mayWrite = true;
  nowMs = 0;

  /** `founders`: the first committee, with its stored registers. */
  constructor(founders: RegisterServers, count = 8) {
    this.founders = founders;
    this.stores = Array.from(
      { length: count },
      (_, i) => founders.stores[i] ?? new SimStateStore(() => undefined),
    );
    this.replicas = this.stores.map((store, i) => this.openReplica(store, i));
  }

  openReplica(store: SimStateStore, i: number): RegisterReplica {
    const transport: RegisterTransport = {
      network: this.founders.network,
      ask: async ({ name }, wire) => {
        const [author, request] = [Number(name.slice(1)), requestIn(wire)];
        const said = await this.lie(author, request);
        if (said instanceof Error) throw said;
        if (said !== undefined)
          return signedBy(this.founders.network, { author, role: "node" }, { request, body: said });
        const answer = await this.replicas[author]?.respond(wire);
        if (answer?.ok !== true) throw refused(answer?.error.code ?? "");
        return answer.value;
      },
      ...wayBeside,
      // Hosts that a failed test leaves behind must not keep its process alive.
      later: (ms, run) => {
        const timer = setTimeout(run, ms / haste).unref();
        return () => clearTimeout(timer);
      },
    };
    const of = { store, verifier, node: signer(`node ${i}`), transport };
    return new RegisterReplica({ ...of, nowMs: () => this.nowMs, mayWrite: () => this.mayWrite });
  }

  /** Lets some hosts enter an epoch. */
  async enter(network: Network, numbers: readonly number[], isIntact = true): Promise<void> {
    for (const i of numbers) {
      const { publicKey } = signer(`node ${i}`);
      const author = network.writers.find(({ nodeKey }) => nodeKey === publicKey)?.index;
      const key = network.epoch === 0 ? `cosign ${i}` : `cosign ${i} ${network.epoch}`;
      const writer = author === undefined ? undefined : { author, signer: signer(key) };
      await this.replicas[i]?.enter(network, { writer, isIntact });
    }
  }

  async stop(): Promise<void> {
    for (const replica of this.replicas) await replica.stop();
  }
}

/** Waits until a condition holds. Throws after twenty seconds or more. */
export async function until(is: () => boolean): Promise<void> {
  for (let i = 0; !is(); i++) {
    if (i > 4000) throw new Error("the condition did not hold within twenty seconds");
    await new Promise((done) => setTimeout(done, 5));
  }
}
