import { messageKinds } from "../../src/core/mirror/index.ts";
import type { Submission } from "./tap.ts";

const routes: Readonly<Record<number, string>> = {
  [messageKinds.joint]: "joint-keys",
  [messageKinds.share]: "shares",
};

/** Sends a message about shares to hosts, as a former writer does. Other kinds have no route. */
export async function postMessage(
  { kind, bytes }: Omit<Submission, "host">,
  urls: readonly string[],
): Promise<void> {
  const route = routes[kind];
  if (route === undefined) return;
  const headers = { "content-type": "application/octet-stream" };
  const request = { method: "POST", headers, body: Buffer.from(bytes) };
  await Promise.allSettled(
    urls.map(async (url) => (await fetch(`${url}/.smalti/v1/${route}`, request)).text()),
  );
}
