// The requests of `npm publish`, `dist-tag` and `deprecate`, and of their forms in pnpm and Yarn.

import type { IncomingMessage } from "node:http";
import * as v from "valibot";
import { CodedError } from "../../../core/base/index.ts";
import { type NpmAmendment, withNpmTag } from "../../shared/packages/index.ts";
import type { Uploads } from "./uploads.ts";

/** A tarball arrives as Base64 in JSON, and so must fit into a string. */
const bodyBytesMax = 400 * 1024 * 1024;

const packageName = /(?:@[\w~-][\w.~-]*\/)?(?!-(?:\/|$))[\w~-][\w.~-]*/.source;
const packagePath = new RegExp(`^/(${packageName})$`);
const tagsPath = new RegExp(`^/-/package/(${packageName})/dist-tags(?:/([^/]+))?$`);

const documentSchema = v.object({
  _rev: v.optional(v.string()),
  "dist-tags": v.optional(v.record(v.string(), v.string()), {}),
  versions: v.record(v.string(), v.object({ deprecated: v.optional(v.string(), "") })),
  _attachments: v.optional(v.record(v.string(), v.object({ data: v.string() })), {}),
});
type Document = v.InferOutput<typeof documentSchema>;

async function readBody<T>(
  request: IncomingMessage,
  schema: v.GenericSchema<unknown, T>,
): Promise<T> {
  const pieces: Buffer[] = [];
  let size = 0;
  for await (const piece of request) {
    size += piece.length;
    if (size <= bodyBytesMax) pieces.push(piece);
  }
  if (size > bodyBytesMax)
    throw new CodedError(
      "BAD_PACKAGE",
      "the upload is too large; add its tarball instead: smalti add TREE FILE",
    );
  const text = Buffer.concat(pieces).toString();
  const parsed = v.safeParse(v.pipe(v.string(), v.parseJson(), schema), text);
  if (parsed.success) return parsed.output;
  throw new CodedError("USAGE", "the body of the request is not what npm sends");
}

/** Returns the body of the response. Throws NOT_FOUND, BAD_PACKAGE, VERSION_EXISTS, USAGE. */
export async function respondToNpm(
  request: IncomingMessage,
  rawPath: string,
  uploads: Uploads,
): Promise<object> {
  const { method } = request;
  const path = decodeURIComponent(rawPath).replace(/^\/+/, "/");
  if (method === "GET" && /^\/-\/(whoami|ping)$/.test(path)) return { username: "smalti" };
  const [, name] = packagePath.exec(path) ?? [];
  if (name !== undefined && method === "GET") return showPackage(name, request, uploads);
  if (name !== undefined && method === "PUT")
    return putPackage(name, await readBody(request, documentSchema), uploads);
  const [, tagged, tag] = tagsPath.exec(path) ?? [];
  if (tagged !== undefined) return respondForTags(request, { name: tagged, tag }, uploads);
  throw new CodedError(
    method === "GET" ? "NOT_FOUND" : "USAGE",
    `this temporary registry serves only single uploads, tags and deprecations, and not ${JSON.stringify(path.slice(0, 100))}; for other changes, see: smalti repo --help`,
  );
}

async function respondForTags(
  request: IncomingMessage,
  { name, tag }: { readonly name: string; readonly tag: string | undefined },
  uploads: Uploads,
): Promise<object> {
  if (request.method === "GET") return (await uploads.packument(name))["dist-tags"];
  const version = request.method === "DELETE" ? undefined : await readBody(request, v.string());
  await uploads.amend(name, [{ kind: "tag", tag: tag ?? "", version }]);
  return { ok: true };
}

function showPackage(name: string, request: IncomingMessage, uploads: Uploads): Promise<object> {
  // npm would fail before its upload if it saw that version.
  if (uploads.skipsExisting && request.headers["npm-command"] === "publish")
    throw new CodedError("NOT_FOUND", "existing versions are skipped");
  return uploads.serve(name);
}

async function putPackage(name: string, document: Document, uploads: Uploads): Promise<object> {
  const [, tarball] =
    Object.entries(document._attachments).find(([file]) => file.endsWith(".tgz")) ?? [];
  if (tarball === undefined) await uploads.amend(name, deprecations(document, uploads));
  else await publish(name, { ...document, tarball: Buffer.from(tarball.data, "base64") }, uploads);
  return { ok: true, success: true };
}

/** npm sends the whole packument back. Only what it has changed counts, since another command may have run meanwhile. */
function deprecations({ versions, _rev }: Document, uploads: Uploads): readonly NpmAmendment[] {
  const read = uploads.deprecationsAt(_rev);
  return Object.entries(versions).flatMap(([version, { deprecated: message }]) =>
    message === (read.get(version) ?? "") ? [] : { kind: "deprecate", version, message },
  );
}

async function publish(
  name: string,
  { tarball, "dist-tags": tags }: Document & { readonly tarball: Buffer },
  uploads: Uploads,
): Promise<void> {
  const found = await uploads.inspect(await uploads.save("package.tgz", [tarball]), "npm");
  if (found.index !== `${name}/index.json`)
    throw new CodedError("BAD_PACKAGE", `the tarball is not that of ${name}`);
  const [tag = "latest"] = Object.keys(tags);
  const { text, version } = withNpmTag(found.text, tag);
  const isNew = await uploads.accept({ ...found, text });
  // The update gives a higher version the tag `latest` by itself, unless another job has added a still higher one.
  const hasTag = (await uploads.packument(name))["dist-tags"][tag] === version;
  if (hasTag && (!isNew || tag === "latest")) return;
  // npm refuses to move `latest` back by accident, but only if it sees the other versions.
  if (isNew && (!uploads.skipsExisting || tag !== "latest"))
    return uploads.amend(name, [{ kind: "tag", tag, version }]);
  const why = isNew ? "with --skip-existing" : "since that version exists";
  uploads.warn(
    `warning: ${why}, the tag ${tag} stays where it is; to move it, run this with --run: npm dist-tag add ${name}@${version} ${tag}`,
  );
}
