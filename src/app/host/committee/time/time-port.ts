import { createSocket, type Socket } from "node:dgram";
import { once } from "node:events";
import type { LoadedKey } from "../../../../io/files/index.ts";
import type { Service } from "../../../shared/async/index.ts";
import { TimeDesk } from "./roughtime-service.ts";

/** Answers in one second. Each costs two signatures at most, and forged requests are free. */
const answersMax = 1000;

/** Answers Roughtime requests over UDP, for clients that know nothing of this product. */
export class TimePort implements Service {
  readonly #at: { readonly host: string; readonly port: number };
  readonly #desk: TimeDesk;
  #socket: Socket | undefined;
  #second = 0;
  #answered = 0;

  constructor(of: {
    readonly nodeKey: LoadedKey;
    readonly at: { readonly host: string; readonly port: number };
  }) {
    this.#at = of.at;
    this.#desk = new TimeDesk(of);
  }

  get port(): number {
    return this.#socket?.address().port ?? 0;
  }

  async start(): Promise<void> {
    const socket = createSocket(this.#at.host.includes(":") ? "udp6" : "udp4");
    this.#socket = socket;
    socket.on("message", (request, { address, port }) => {
      // Nobody can be answered at port 0, which a forged packet may name.
      if (port === 0 || !this.#mayAnswer()) return;
      const said = this.#desk.answer(request);
      // An answer must not be longer than its request, whose sender may be forged.
      if (said.ok && said.value.length <= request.length) socket.send(said.value, port, address);
    });
    socket.bind(this.#at.port, this.#at.host);
    await once(socket, "listening");
    // A socket that fails later answers no more, and disturbs nothing else.
    socket.on("error", () => undefined);
  }

  #mayAnswer(): boolean {
    const second = Math.floor(performance.now() / 1000);
    if (second !== this.#second) [this.#second, this.#answered] = [second, 0];
    return ++this.#answered <= answersMax;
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
