import { Agent, type AgentOptions, type ClientRequestArgs } from "node:http";
import { createConnection, isIP, type Socket, type TcpNetConnectOpts } from "node:net";
import type { Duplex } from "node:stream";
import {
  chooseAddress,
  type DialOptions,
  dial,
  toLookupFunction,
  trustedAuthorities,
} from "../../../io/dial/index.ts";
import { connectWithSharedBuffer } from "./shared-read-buffer.ts";

/** Options of a request that also apply while it connects. Node passes them on to the agent. */
export interface DialLimits {
  readonly dialLimits: Pick<DialOptions, "timeoutMs" | "signal">;
}

type ConnectionOptions = ClientRequestArgs &
  TcpNetConnectOpts &
  DialLimits & { secureContext?: object };
type OnConnection = (error: unknown, socket?: Duplex) => void;

/** The methods of `Agent` that its type declarations omit or narrow. */
interface AgentInternals {
  getName(options: ConnectionOptions): string;
  createConnection(options: ConnectionOptions, done?: OnConnection): Duplex | undefined;
  readonly sockets: Record<string, readonly Socket[] | undefined>;
}

/** Returns a connection pool for HTTP. It races the addresses of a host name. */
export function createHttpAgent(options: AgentOptions): Agent {
  const pool = new Agent(options);
  const agent = pool as unknown as AgentInternals;
  agent.createConnection = (target, done = () => undefined) => {
    const { host = "", lookup, dialLimits } = target;
    if (isIP(host) !== 0) return connectWithSharedBuffer(target);
    const connect = (address: string): Socket =>
      connectWithSharedBuffer({ ...target, host: address });
    dial(host, { ...dialLimits, lookup, connect }).then(
      (socket) => done(null, socket),
      (error: unknown) => {
        // Node removes the entry of a server only when its last socket closes.
        const name = agent.getName(target);
        if (agent.sockets[name]?.length === 0) Reflect.deleteProperty(agent.sockets, name);
        done(error);
      },
    );
    return undefined;
  };
  return pool;
}

/**
 * Returns a connection pool for HTTPS. It takes the class, so that the caller can load `node:https` on demand.
 *
 * It only chooses the address, and lets Node connect: Node 26 rejects a socket on which handshake data has arrived
 * before the request is assigned to it.
 */
export function createHttpsAgent(HttpsAgent: typeof Agent, options: AgentOptions): Agent {
  const pool = new HttpsAgent(options);
  const agent = pool as unknown as AgentInternals;
  const connectTls = agent.createConnection.bind(agent);
  agent.createConnection = (target) => {
    const connect = (host: string): Socket => createConnection({ host, port: target.port });
    const lookup = toLookupFunction(async (host) => {
      const address = await chooseAddress(host, {
        ...target.dialLimits,
        lookup: target.lookup,
        connect,
      });
      return [{ address, family: isIP(address) }];
    });
    return connectTls({ ...target, lookup, secureContext: trustedAuthorities() });
  };
  return pool;
}
