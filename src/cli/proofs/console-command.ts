import { spawn } from "node:child_process";
import type { Command } from "commander";
import { configureServer, consolePage, listenOn } from "../../app/host/gateway/index.ts";
import { consoleRoute, genesisEndpoint } from "../../app/shared/api/index.ts";
import { ConfigError } from "../../app/shared/genesis/index.ts";
import { authHeaderFor } from "../../app/shared/http/index.ts";
import { readUserText } from "../../io/files/index.ts";
import { pc } from "../lib/colours.ts";
import {
  type CommonOptions,
  genesisPath,
  loadTrust,
  selectServers,
  withOutput,
  withTrust,
} from "../lib/context.ts";
import { printEvent, printLine } from "../lib/output.ts";
import { natural } from "../lib/value-flags.ts";

interface ConsoleFlags extends CommonOptions {
  readonly port?: number;
  readonly open: boolean;
}

/** `smalti console`: serves the web console from this installation. The browser verifies the network itself. */
export function consoleCommand(program: Command): void {
  withOutput(
    withTrust(
      program
        .command("console")
        .description(
          "open the web console, which queries all hosts and verifies their responses in the browser",
        ),
    ),
  )
    .option("--port <port>", "port of the page on this machine (default: a free one)", natural)
    .option("--no-open", "only print the address")
    .action(async (options: ConsoleFlags) => {
      const trust = await loadTrust(options);
      const servers = selectServers(options, trust);
      for (const url of servers) checkUrl(url);
      const genesis = await readUserText(genesisPath(options));
      const server = configureServer();
      consolePage(server);
      server.get(genesisEndpoint.route, (_, reply) => reply.type("application/json").send(genesis));
      const port = await listenOn(server, { host: "127.0.0.1", port: options.port ?? 0 });
      const from = encodeURIComponent(servers.join(","));
      const url = `http://127.0.0.1:${port}${consoleRoute.url({})}#from=${from}`;
      if (options.output === "json") printEvent({ event: "ready", url });
      else printLine(`${pc.green("ready")}: ${url}`);
      if (options.open) openInBrowser(url);
      await new Promise<void>((done) => {
        for (const signal of ["SIGTERM", "SIGINT"] as const) process.once(signal, () => done());
      });
      await server.close();
    });
}

/** Throws USAGE if a browser cannot use the URL. */
function checkUrl(url: string): void {
  if (!URL.canParse(url)) throw new ConfigError("USAGE", `--from takes URLs, not ${url}`);
  if (new URL(url).username !== "" || "authorization" in authHeaderFor(url))
    throw new ConfigError(
      "USAGE",
      "browsers do not accept URLs with a password; remove it from --from",
    );
}

/** Opens a URL in the desktop's browser. Without a desktop, the printed address is enough. */
function openInBrowser(url: string): void {
  const opener = { darwin: "open", win32: "explorer" }[process.platform as string] ?? "xdg-open";
  spawn(opener, [url], { stdio: "ignore", detached: true })
    .on("error", () => undefined)
    .unref();
}
