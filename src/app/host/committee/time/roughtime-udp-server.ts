import { createSocket, type Socket } from "node:dgram";
import { once } from "node:events";
import type { LoadedKey } from "../../../../io/files/index.ts";
import type { Service } from "../../../shared/async/index.ts";
import { RoughtimeService } from "./roughtime-service.ts";

/** Responses per second. Each costs at most two signatures, and forged requests cost their sender nothing. */
const responsesPerSecondMax = 1000;

/** Serves Roughtime over UDP, for standard Roughtime clients. */
export class RoughtimeUdpServer implements Service {
  readonly #listen: { readonly host: string; readonly port: number };
  readonly #service: RoughtimeService;
  #socket: Socket | undefined;
  #second = 0;
  #responses = 0;

  constructor(options: {
    readonly nodeKey: LoadedKey;
    readonly listen: { readonly host: string; readonly port: number };
  }) {
    this.#listen = options.listen;
    this.#service = new RoughtimeService(options);
  }

  get port(): number {
    return this.#socket?.address().port ?? 0;
  }

  async start(): Promise<void> {
    const socket = createSocket(this.#listen.host.includes(":") ? "udp6" : "udp4");
    this.#socket = socket;
    socket.on("message", (request, { address, port }) => {
      // A forged packet may name port 0, to which nothing can be sent.
      if (port === 0 || !this.#mayRespond()) return;
      const response = this.#service.respond(request);
      // No amplification: a response must not be longer than its request, whose sender may be forged.
      if (response.ok && response.value.length <= request.length)
        socket.send(response.value, port, address);
    });
    socket.bind(this.#listen.port, this.#listen.host);
    await once(socket, "listening");
    // A socket that fails later stops responding, and affects nothing else.
    socket.on("error", () => undefined);
  }

  #mayRespond(): boolean {
    const second = Math.floor(performance.now() / 1000);
    if (second !== this.#second) [this.#second, this.#responses] = [second, 0];
    return ++this.#responses <= responsesPerSecondMax;
  }

  async stop(): Promise<void> {
    const socket = this.#socket;
    if (socket === undefined) return;
    this.#socket = undefined;
    const closed = once(socket, "close");
    socket.close();
    await closed;
  }
}
