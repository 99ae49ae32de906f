import type { Server } from "node:http";
import type { AddressInfo } from "node:net";
import { createBodyServer } from "./body-server.ts";

/** Answers a request with JSON, with a {@link Refusal}, or with `undefined` for "not found". */
export type Answers = (request: { readonly url: string; readonly body: Buffer }) => unknown;

/** An error response with this code. */
export class Refusal {
  readonly code: string;

  constructor(code: string) {
    this.code = code;
  }
}

/** HTTP servers whose responses a test defines. */
export class JsonServers {
  readonly #servers: Server[] = [];

  /** Starts a server. Returns its address. */
  async serve(answers: Answers): Promise<string> {
    const server = createBodyServer((request, response, body) => {
      const said = answers({ url: request.url ?? "", body });
      const isRefused = said === undefined || said instanceof Refusal;
      response.statusCode = isRefused ? 400 : 200;
      response.end(JSON.stringify(said === undefined ? new Refusal("NOT_FOUND") : said));
    });
    this.#servers.push(server);
    await new Promise<void>((done) => server.listen(0, "127.0.0.1", done));
    return `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  }

  close(): void {
    for (const server of this.#servers.splice(0)) {
      server.closeAllConnections();
      server.close();
    }
  }
}
