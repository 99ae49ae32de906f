// The upload form of PyPI, as twine and `uv publish` send it.

import type { IncomingMessage } from "node:http";
import { pipeline } from "node:stream/promises";
import { Busboy, type BusboyHeaders } from "@fastify/busboy";
import { CodedError } from "../../../core/base/index.ts";
import type { Uploads } from "./uploads.ts";

/** The path of an index that has no project. uv asks it without a token. */
export const emptyIndex = "/-/simple/";

/** Accepts the file of a form. All metadata come from that file. Throws BAD_PACKAGE, VERSION_EXISTS. */
export async function receivePython(request: IncomingMessage, uploads: Uploads): Promise<object> {
  const form = new Busboy({ headers: request.headers as BusboyHeaders, limits: { parts: 10_000 } });
  let saving: Promise<string> | undefined;
  let digest: string | undefined;
  form.on("field", (name, value) => {
    if (name === "sha256_digest") digest = value.toLowerCase();
  });
  form.on("file", (field, content, name) => {
    if (field !== "content" || saving !== undefined) return void content.resume();
    saving = uploads.save(name, content);
    saving.catch((error: Error) => form.destroy(error));
  });
  await pipeline(request, form);
  if (saving === undefined) throw new CodedError("BAD_PACKAGE", "the upload has no file");
  const found = await uploads.inspect(await saving, "python");
  if (digest !== undefined && digest !== found.contents[0]?.leaf.digest)
    throw new CodedError("BAD_PACKAGE", "the file does not have the SHA-256 of its upload");
  await uploads.accept(found);
  return {};
}
