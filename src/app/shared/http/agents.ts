import { Agent, type AgentOptions, type ClientRequestArgs } from "node:http";
import { createConnection, isIP, type Socket, type TcpNetConnectOpts } from "node:net";
import type { Duplex } from "node:stream";
import { type DialOptions, dial } from "../../../io/dial/index.ts";
import { connectWithSharedBuffer } from "./shared-read-buffer.ts";

/** Options of a request that also apply while it connects. Node passes them on to the agent. */
export interface DialLimits {
  readonly dialLimits: Pick<DialOptions, "timeoutMs" | "signal">;
}

type ConnectionOptions = ClientRequestArgs & TcpNetConnectOpts & DialLimits;
type OnConnection = (error: unknown, socket?: Duplex) => void;

/** The methods of `Agent` that its type declarations omit or narrow. */
interface AgentInternals {
  getName(options: ConnectionOptions): string;
  createConnection(
    options: ConnectionOptions & { readonly socket?: Socket },
    done?: OnConnection,
  ): Duplex | undefined;
  readonly sockets: Record<string, readonly Socket[] | undefined>;
}

/** Returns a connection pool for HTTP. */
export function createHttpAgent(options: AgentOptions): Agent {
  const agent = new Agent(options);
  connectByDialling(agent, connectWithSharedBuffer, (socket) => socket);
  return agent;
}

/** Returns a connection pool for HTTPS. It takes the class, so that the caller can load `node:https` on demand. */
export function createHttpsAgent(HttpsAgent: typeof Agent, options: AgentOptions): Agent {
  const agent = new HttpsAgent(options);
  const startTls = (agent as unknown as AgentInternals).createConnection.bind(agent);
  // The TLS socket has the idle timeout. One on the socket below it would not notice any traffic.
  const connect = (target: TcpNetConnectOpts): Socket =>
    createConnection({ ...target, timeout: 0 });
  connectByDialling(agent, connect, (socket, target) => startTls({ ...target, socket }));
  return agent;
}

/** Makes an agent race the addresses of a host name. `wrap` adds the protocol on top of the connection. */
function connectByDialling(
  pool: Agent,
  connect: (target: TcpNetConnectOpts) => Socket,
  wrap: (socket: Socket, target: ConnectionOptions) => Duplex | undefined,
): void {
  const agent = pool as unknown as AgentInternals;
  agent.createConnection = (target, done = () => undefined) => {
    const { host = "", lookup, dialLimits } = target;
    if (isIP(host) !== 0) return wrap(connect(target), target);
    const connectTo = (address: string): Socket => connect({ ...target, host: address });
    dial(host, { ...dialLimits, lookup, connect: connectTo })
      .then((socket) => wrap(socket, target))
      .then(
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
}
