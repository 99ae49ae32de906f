import type { Server } from "node:http";
import type { AddressInfo } from "node:net";
import { createBodyServer } from "./body-server.ts";

/** A server with scripted answers, and 404 for all other paths. It records the posted bodies. */
export class ScriptedServer {
  readonly #server: Server;
  /** Path → bytes, a value to send as JSON, or a function of the query that returns one. */
  readonly answers = new Map<string, unknown>();
  /** Path → the bodies that were posted there, in order. */
  readonly posted = new Map<string, Buffer[]>();

  private constructor() {
    this.#server = createBodyServer((request, response, body) => {
      const { pathname, searchParams } = new URL(request.url ?? "/", "http://server");
      if (request.method === "POST")
        this.posted.set(pathname, [...(this.posted.get(pathname) ?? []), body]);
      const script = this.answers.get(pathname);
      const answer: unknown = typeof script === "function" ? script(searchParams) : script;
      if (answer === undefined) response.writeHead(404).end("{}");
      else response.end(answer instanceof Uint8Array ? answer : JSON.stringify(answer));
    });
  }

  static async open(): Promise<ScriptedServer> {
    const server = new ScriptedServer();
    await new Promise<void>((done) => server.#server.listen(0, "127.0.0.1", done));
    return server;
  }

  get url(): string {
    return `http://127.0.0.1:${(this.#server.address() as AddressInfo).port}`;
  }

  close(): void {
    this.#server.closeAllConnections();
    this.#server.close();
  }
}
