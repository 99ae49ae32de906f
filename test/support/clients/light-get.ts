// Gets a file through `smalti light`, as a tool would that verifies nothing: TREE/PATH --genesis FILE --from URL…
import { spawn } from "node:child_process";
import { createInterface } from "node:readline";
import { endChild, endsWithUs } from "../children.ts";
import { main } from "../cli.ts";

const [path = "", ...options] = process.argv.slice(2);
const flags = ["--listen", "127.0.0.1:0", "-o", "json"];
const light = endsWithUs(
  spawn(process.execPath, [main, "light", ...flags, ...options], {
    stdio: ["ignore", "pipe", "inherit"],
  }),
);
light.ref();
let url = "";
for await (const line of createInterface({ input: light.stdout as NodeJS.ReadableStream })) {
  const event = JSON.parse(line) as { readonly event: string; readonly url?: string };
  if (event.event !== "ready") continue;
  url = event.url ?? "";
  break;
}
// It refuses to start if no server proves a state.
process.exitCode = 3;
if (url !== "") {
  const answer = await fetch(`${url}/${path.split("/").map(encodeURIComponent).join("/")}`);
  const bytes = Buffer.from(await answer.arrayBuffer());
  if (answer.ok) process.stdout.write(bytes);
  process.exitCode = answer.ok ? 0 : answer.status === 404 ? 1 : 3;
  await endChild(light, "SIGTERM");
}
