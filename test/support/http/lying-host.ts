import { createServer, type Server } from "node:http";

type Json = Record<string, unknown>;

/** Removes signatures from a signed note, so that this many are left. */
export function withoutSigners(note: string, left: number): string {
  const [text = "", signatures = ""] = note.split(/(?<=\n\n)/);
  return text + signatures.split("\n").slice(0, left).join("\n").concat("\n");
}

export function changedRoot(note: string): string {
  const lines = note.split("\n");
  lines[2] = Buffer.alloc(32, 7).toString("base64");
  return lines.join("\n");
}

/** Replaces the signatures of a signed note, but not the names. */
export function withoutSignatures(note: string): string {
  const [text = "", signatures = ""] = note.split(/(?<=\n\n)/);
  const empty = (line: string): string => {
    const [dash, name, blob = ""] = line.split(" ");
    const bytes = Buffer.from(blob, "base64").fill(7, 12);
    return `${dash} ${name} ${bytes.toString("base64")}`;
  };
  return text + signatures.trimEnd().split("\n").map(empty).join("\n").concat("\n");
}

/** A host that passes on what another one says. `bend` returns another answer, or `undefined` for the right one. */
export async function bentHost(
  origin: string,
  bend: (path: string, right: Buffer, own: string) => Buffer | object | undefined,
): Promise<Server> {
  const server = createServer((request, response) => {
    void (async () => {
      const { port } = server.address() as { port: number };
      const path = (request.url ?? "").replace(/^\/\d+(?=\/)/, "");
      const answer = await fetch(`${origin}${path}`);
      const right = Buffer.from(await answer.arrayBuffer());
      const said = bend(path, right, `http://127.0.0.1:${port}`) ?? right;
      response.writeHead(answer.status, { "access-control-allow-origin": "*" });
      response.end(Buffer.isBuffer(said) ? said : JSON.stringify(said));
    })().catch(() => response.destroy());
  });
  await new Promise<void>((done) => server.listen(0, "127.0.0.1", done));
  return server;
}

/**
 * A host that passes on what another one says, but for its newest state. It also answers for `mirrors` others, below
 * `/1`, `/2` and so on.
 */
export function lyingHost(
  origin: string,
  change: (json: Json) => object,
  mirrors = 0,
): Promise<Server> {
  return bentHost(origin, (path, right, url) => {
    const json = (): Json => JSON.parse(right.toString()) as Json;
    const neighbours = Array.from({ length: mirrors }, (_, i) => ({ url: `${url}/${i + 1}` }));
    const answers: Readonly<Record<string, () => object>> = {
      "/.smalti/head": () => change(json()),
      "/.smalti/status.json?health=known": () => ({ ...json(), moniker: "<img src=x>" }),
      "/.smalti/neighbours.json": () => ({ url, neighbours }),
    };
    return answers[path]?.();
  });
}
