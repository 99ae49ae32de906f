import { createServer, type IncomingMessage, type ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";

/**
 * What a bucket does instead of answering. `gone`: it is not mounted. `login`: a proxy asks for a password, with 200.
 * `unjoined`: it answers the end of an upload in parts with 200, and an error in the body. `forgetful`: it
 * loses a large file once its upload has been checked. `damaging`: it changes a byte in the middle of a large file instead.
 */
export type BucketFault = "gone" | "login" | "unjoined" | "forgetful" | "damaging";

interface Asked {
  readonly key: string;
  readonly searchParams: URLSearchParams;
  readonly body: Buffer;
}

const xml = (body: string): string => `<?xml version="1.0" encoding="UTF-8"?>${body}`;
const errorOf = (code: string): string => xml(`<Error><Code>${code}</Code></Error>`);

/** An S3 service in memory. It checks no signature. */
export class MemoryBucket {
  readonly objects = new Map<string, Buffer>();
  /** Names of objects whose deletion was requested, even while the bucket was unavailable. */
  readonly deleted: string[] = [];
  fault: BucketFault | undefined;
  /** Upload → its parts, by their numbers. */
  readonly #uploads = new Map<string, Buffer[]>();
  readonly #unread = new Set<string>();
  #uploadsBegun = 0;
  readonly #server = createServer((request, response) => void this.#answer(request, response));

  static async open(): Promise<MemoryBucket> {
    const bucket = new MemoryBucket();
    await new Promise<void>((done) => bucket.#server.listen(0, "127.0.0.1", done));
    return bucket;
  }

  get endpoint(): string {
    return `http://127.0.0.1:${(this.#server.address() as AddressInfo).port}`;
  }

  async #answer(request: IncomingMessage, response: ServerResponse): Promise<void> {
    const body = Buffer.concat(await request.toArray());
    const { pathname, searchParams } = new URL(request.url ?? "", this.endpoint);
    const key = decodeURIComponent(pathname).split("/").slice(2).join("/");
    if (request.method === "DELETE" && !searchParams.has("uploadId") && this.objects.has(key))
      this.deleted.push(key);
    if (this.fault === "gone") response.writeHead(404).end(errorOf("NoSuchBucket"));
    else if (this.fault === "login") response.end("<html>Please log in</html>");
    else this.#serve(request, response, { key, searchParams, body });
  }

  #serve({ method, headers }: IncomingMessage, to: ServerResponse, asked: Asked): void {
    const { key, searchParams, body } = asked;
    const found = this.objects.get(key);
    if (searchParams.has("list-type")) {
      const prefix = searchParams.get("prefix") ?? "";
      const rows = [...this.objects].flatMap(([name, { length }]) =>
        name.startsWith(prefix)
          ? [`<Contents><Key>${name}</Key><Size>${length}</Size></Contents>`]
          : [],
      );
      to.end(xml(`<ListBucketResult>${rows.join("")}</ListBucketResult>`));
    } else if (searchParams.has("uploads") || searchParams.has("uploadId"))
      to.writeHead(200, { etag: '"1"' }).end(this.#inParts(method, asked));
    else if (method === "PUT") {
      this.objects.set(key, body);
      this.#unread.add(key);
      to.writeHead(200, { etag: '"1"' }).end();
    } else if (method === "DELETE") {
      this.objects.delete(key);
      to.writeHead(204).end();
    } else if (found === undefined) to.writeHead(404).end(errorOf("NoSuchKey"));
    else {
      const [, start, end] = /^bytes=(\d+)-(\d+)$/.exec(headers.range ?? "") ?? [];
      const part = start === undefined ? found : found.subarray(Number(start), Number(end) + 1);
      to.writeHead(start === undefined ? 200 : 206, { "content-length": part.length });
      to.end(method === "HEAD" ? undefined : part);
      this.#readBack(key);
    }
  }

  #readBack(key: string): void {
    const object = this.objects.get(key);
    if (!this.#unread.delete(key) || !key.includes("/large/") || object === undefined) return;
    const middle = object.length >> 1;
    if (this.fault === "forgetful") this.objects.delete(key);
    if (this.fault === "damaging") object.writeUInt8(object.readUInt8(middle) ^ 1, middle);
  }

  /** Begins, continues or ends an upload in parts. Returns the text of the answer. */
  #inParts(method: string | undefined, { key, searchParams, body }: Asked): string {
    const id = searchParams.get("uploadId") ?? `${++this.#uploadsBegun}`;
    const parts = this.#uploads.get(id) ?? [];
    this.#uploads.set(id, parts);
    if (searchParams.has("uploads"))
      return xml(
        `<InitiateMultipartUploadResult><UploadId>${id}</UploadId></InitiateMultipartUploadResult>`,
      );
    if (method === "PUT") parts[Number(searchParams.get("partNumber")) - 1] = body;
    else this.#uploads.delete(id);
    if (method !== "POST") return "";
    if (this.fault === "unjoined") return errorOf("InternalError");
    this.objects.set(key, Buffer.concat(parts));
    return xml('<CompleteMultipartUploadResult><ETag>"1"</ETag></CompleteMultipartUploadResult>');
  }

  async close(): Promise<void> {
    this.#server.closeAllConnections();
    await new Promise((done) => this.#server.close(done));
  }
}
