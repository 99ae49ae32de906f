// A command for `add --run`: sends the requests in a JSON file as npm and twine do, and ignores every refusal.

import { readFileSync } from "node:fs";
import { Agent, get } from "node:http";
import { npmOf, wheelOf } from "./package-files.ts";

/** The npm package is `n`, and the Python package `w`. */
export type UploadRequest =
  | { kind: "publish"; version: string; build: string; tag: string }
  | { kind: "wheel"; version: string; build: string }
  | { kind: "tag"; version: string; tag: string }
  | { kind: "untag"; tag: string }
  | { kind: "deprecate"; version: string; message: string }
  | { kind: "stranger" }
  | { kind: "elsewhere" };

const { SMALTI_REGISTRY: registry, SMALTI_REGISTRY_TOKEN: ownToken } = process.env;

async function send(method: string, path: string, body?: unknown, token = ownToken) {
  const headers = { authorization: `Bearer ${token}` };
  const content = body instanceof FormData ? body : (JSON.stringify(body) ?? null);
  return JSON.parse(
    await (await fetch(registry + path, { method, headers, body: content })).text(),
  );
}

const documentOf = (version: string, build: string, tag: string) => ({
  "dist-tags": { [tag]: version },
  versions: { [version]: {} },
  _attachments: { "n.tgz": { data: npmOf("n", version, { build }).toString("base64") } },
});

async function perform(request: UploadRequest): Promise<unknown> {
  switch (request.kind) {
    case "publish":
      return send("PUT", "n", documentOf(request.version, request.build, request.tag));
    case "wheel": {
      const form = new FormData();
      const wheel = Uint8Array.from(wheelOf("w", request.version, `Summary: ${request.build}\n`));
      form.set("content", new Blob([wheel]), `w-${request.version}-py3-none-any.whl`);
      return send("POST", "", form);
    }
    case "tag":
      return send("PUT", `-/package/n/dist-tags/${request.tag}`, request.version);
    case "untag":
      return send("DELETE", `-/package/n/dist-tags/${request.tag}`);
    case "deprecate": {
      const { _rev, versions = {} } = await send("GET", "n");
      const changed = { ...versions[request.version], deprecated: request.message };
      // An unknown version gets a message, since no message would be no change.
      if (versions[request.version] === undefined) changed.deprecated = "unknown";
      return send("PUT", "n", { _rev, versions: { ...versions, [request.version]: changed } });
    }
    case "stranger":
      return send("PUT", "n", documentOf("99.0.0", "a", "latest"), "another token");
    case "elsewhere": {
      const agent = new Agent({ proxyEnv: process.env });
      return new Promise((done) =>
        get("http://registry.invalid/n", { agent }, (reply) => reply.resume().on("end", done)),
      );
    }
  }
}

for (const request of JSON.parse(readFileSync(process.argv[2] ?? "", "utf8")))
  await perform(request);
