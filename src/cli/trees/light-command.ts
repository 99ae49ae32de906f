import type { Command } from "commander";
import { InvalidArgumentError } from "commander";
import { type LinkedMirror, parseLink } from "../../app/client/links/index.ts";
import { AbsentError, NoHonestServerError } from "../../app/client/verify/index.ts";
import { parseDelayedTarget } from "../../app/client/view/index.ts";
import { splitEndpoint } from "../../app/host/config/index.ts";
import { AccessLog } from "../../app/host/gateway/index.ts";
import { openLight } from "../../app/host/light/index.ts";
import { lightStatusRoute, urlAt } from "../../app/shared/api/index.ts";
import { ConfigError } from "../../app/shared/genesis/index.ts";
import { hasCode } from "../../core/base/index.ts";
import { pc } from "../lib/colours.ts";
import {
  type CommonOptions,
  loadClientState,
  selectServers,
  stateDirectory,
  usesWritersClock,
  withOutput,
  withTrust,
} from "../lib/context.ts";
import { loadLogWitnessFlag, logWitnessOption } from "../lib/log-witness-flag.ts";
import { printEvent, printLine, printStderr, surviveOutputErrors } from "../lib/output.ts";
import { endpointFlag } from "../lib/value-flags.ts";
import { type CacheFlags, cacheOptions, withCacheFlags } from "./light-cache-flags.ts";
import { trustLink } from "./link-trust.ts";
import { openLinkTarget } from "./open-target.ts";
import { maxAgeOption } from "./reading.ts";

interface LightFlags extends CommonOptions, CacheFlags {
  readonly listen: string;
  readonly external?: string;
  readonly accessLog?: string;
  readonly maxAge: number;
}

/** `smalti light`: a verifying proxy on the user's machine, for tools that verify nothing. */
export function lightCommand(program: Command): void {
  const command = withOutput(
    withTrust(
      program
        .command("light [link]")
        .description(
          "run a local HTTP proxy that verifies everything it fetches from untrusted mirrors",
        ),
    ),
  )
    .option(
      "--listen <host:port>",
      "address on which the proxy listens",
      endpointFlag,
      "127.0.0.1:8888",
    )
    .option(
      "--external <url>",
      "public URL of the proxy, if it differs from --listen",
      externalFlag,
    )
    .option(
      "--access-log <file>",
      "log each request in the combined format (- for standard output); SIGHUP reopens the file",
    )
    .addOption(maxAgeOption("1h"))
    .addOption(logWitnessOption());
  withCacheFlags(command).action(runLight);
}

function externalFlag(text: string): string {
  if (/^https?:\/\/[^\s?#@]+$/.test(text) && URL.canParse(text))
    return new URL(text).href.replace(/\/+$/, "");
  throw new InvalidArgumentError("Expected a URL such as https://host.example/cache.");
}

/** Returns the mirror of a link. A cache can start while that is down. */
async function findLinked(link: string, flags: LightFlags): Promise<LinkedMirror> {
  try {
    return (await openLinkTarget(link, flags)).linked;
  } catch (error) {
    const isDown =
      flags.cache !== undefined &&
      (error instanceof NoHonestServerError || hasCode(error, "ROLLED_BACK", "STALE"));
    if (!isDown && !(error instanceof AbsentError)) throw error;
    const linked = await trustLink(parseLink(link), flags);
    // The list of trees may be younger than the waiting period.
    if (!isDown && parseDelayedTarget(linked.names.join("/"))?.target !== "") throw error;
    return linked;
  }
}

async function runLight(link: string | undefined, flags: LightFlags): Promise<void> {
  const linked = link === undefined ? undefined : await findLinked(link, flags);
  const options = linked === undefined ? flags : { ...flags, linked };
  const { trust, marks } = await loadClientState(options);
  const accessLog = await openAccessLog(flags);
  const light = await openLight({
    onResponse: accessLog?.record,
    trust,
    marks,
    usesLocalClock: !usesWritersClock(options, trust),
    servers: selectServers(options, trust),
    moreServers: () => selectServers(options, trust),
    listen: splitEndpoint(options.listen),
    stateDirectory: stateDirectory(options),
    maxAgeS: options.maxAge,
    logWitnesses: await loadLogWitnessFlag(options.logWitnesses),
    cache: cacheOptions(options, trust.network.group),
    periodMs: parseDelayedTarget(linked?.names[0] ?? "")?.periodMs,
    externalUrl: options.external,
    proxies: options.trustedProxy,
    onLie: ({ server, code, detail }) => {
      if (options.output === "json") printEvent({ event: "lie", server, code, detail });
      else printStderr(`${pc.red("rejected")} ${server}: ${detail}`);
    },
  });
  const { host } = splitEndpoint(options.listen);
  const url = `http://${host.includes(":") ? `[${host}]` : host}:${light.port}`;
  const target = linked && [url, ...linked.names.map(encodeURIComponent)].join("/");
  if (options.output === "json") printEvent({ event: "ready", url, target });
  else
    printLine(
      `${pc.green("ready")}: ${url} serves verified trees; its status: ${urlAt(url, lightStatusRoute, {})}`,
    );
  if (target !== undefined && options.output !== "json")
    printLine(`the link's target is at ${target}`);
  await new Promise<void>((done) => {
    for (const signal of ["SIGTERM", "SIGINT"] as const) process.once(signal, () => done());
  });
  await light.close();
  await accessLog?.stop();
}

async function openAccessLog({
  accessLog: path,
  trustedProxy: proxies = [],
  output,
}: LightFlags): Promise<AccessLog | undefined> {
  if (path === undefined) return undefined;
  if (path === "-" && output === "json")
    throw new ConfigError("USAGE", "-o json needs standard output; name a file for --access-log");
  surviveOutputErrors();
  const log = new AccessLog({
    path,
    proxies,
    warn: (message) => printStderr(`smalti: ${message}`),
  });
  await log.start();
  return log;
}
