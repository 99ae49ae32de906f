// Points npm, pnpm, Yarn, twine and uv at the temporary registry.

import { mkdir, readFile, writeFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import { CodedError, shellQuote } from "../../../core/base/index.ts";
import { parseLeniently } from "../../shared/repository-layout/index.ts";
import { emptyIndex } from "./python-upload.ts";

/** The job's key, and settings that would send an upload elsewhere. */
const withheld =
  /^(SMALTI_KEY$|p?npm_config_(userconfig$|registry$|\w*proxy$|_auth|@.*:registry$)|YARN_NPM_AUTH_|TWINE_REPOSITORY|UV_PUBLISH_)/i;

const textOf = (path: string): Promise<string> => readFile(path, "utf8").catch(() => "");

/** The scopes to which the project's `.npmrc` files give a registry of their own. */
async function configuredScopes(): Promise<readonly string[]> {
  const scopes: string[] = [];
  for (let [at, below] = [process.cwd(), ""]; at !== below; [at, below] = [dirname(at), at])
    scopes.push(...((await textOf(join(at, ".npmrc"))).match(/@[\w.~-]+(?=:registry)/g) ?? []));
  return scopes;
}

/** No variable overrides this setting. */
async function refuseFixedRegistry(): Promise<void> {
  const { publishConfig } = Object(parseLeniently(await textOf("package.json")));
  const key = Object.keys(Object(publishConfig)).find((one) => /(^|:)registry$/.test(one));
  if (key !== undefined)
    throw new CodedError(
      "USAGE",
      `package.json would send the upload to another registry; remove ${JSON.stringify(key)} from its publishConfig`,
    );
}

/**
 * Debian's sh drops the variables of scopes, and many tools start through it. A project's files can override the proxy of
 * npm and Yarn, so their sockets reach only the registry, which learns of each other attempt.
 */
const preloadScript = (scopes: object, port: string): string => `
Object.assign(process.env, ${JSON.stringify(scopes)});
const fs = require("node:fs");
const [, main = ""] = process.argv;
if ([main, fs.existsSync(main) && fs.realpathSync(main)].some((one) => /(npm|yarn)[^/]*$/.test(one))) {
  process.env.NO_PROXY = process.env.no_proxy = "none.invalid";
  const { Socket } = require("node:net");
  const { connect } = Socket.prototype;
  Socket.prototype.connect = function (...args) {
    const [first, host] = args.flat();
    const to = typeof first === "object" ? first : isNaN(first) ? { path: first } : { port: first, host };
    const address = (typeof to.host === "string" ? to.host : "localhost") + ":" + to.port;
    if (to.path || address === "127.0.0.1:${port}") return connect.apply(this, args);
    this.connecting = true;
    connect
      .call(new Socket(), ${port}, "127.0.0.1")
      .on("error", () => undefined)
      .on("close", () => this.destroy())
      .resume()
      .write("CONNECT " + address + " HTTP/1.1\\r\\n\\r\\n");
    return this;
  };
}
`;

/** A virtual environment, or `python -m`, starts twine without its wrapper. The system's own hook must still run. */
const pythonHook = (url: string): string => `import os, sys
if any(os.path.basename(one) == "twine" for one in getattr(sys, "orig_argv", [])[:4]):
    for name, value in ("http_proxy", "${url}"), ("https_proxy", "${url}"), ("no_proxy", ""):
        os.environ[name] = os.environ[name.upper()] = value
sys.path[:] = [one for one in sys.path if one != os.path.dirname(__file__)]
own = sys.modules.pop(__name__)
try:
    import sitecustomize
except ImportError:
    sys.modules[own.__name__] = own
`;

/** twine and uv know only the general variables for a proxy, which git and other tools must not get. */
async function writeWrappers(directory: string, url: string): Promise<void> {
  const proxies = ["http_proxy", "https_proxy"].flatMap((name) => [
    `${name}=${url}`,
    `${name.toUpperCase()}=${url}`,
  ]);
  await mkdir(directory);
  await writeFile(join(directory, "sitecustomize.py"), pythonHook(url));
  for (const [tool, isUpload] of [
    ["twine", "true"],
    ["uv", 'echo " $* " | grep -q " publish "'],
  ] as const) {
    const script = `#!/bin/sh
PATH=$(echo "$PATH" | tr : '\\n' | grep -vxF ${shellQuote(directory)} | paste -sd: -)
if ${isUpload}; then export ${proxies.join(" ")} no_proxy= NO_PROXY= UV_NO_CONFIG=1; fi
exec ${tool} "$@"
`;
    await writeFile(join(directory, tool), script, { mode: 0o700 });
  }
}

/** Returns the environment of a command, and writes npm's settings into `directory`. Throws USAGE. */
export async function clientEnvironment(
  { url, token }: { readonly url: string; readonly token: string },
  directory: string,
): Promise<NodeJS.ProcessEnv> {
  await refuseFixedRegistry();
  const npmrc = join(directory, "npmrc");
  await writeFile(npmrc, `registry=${url}\n${url.replace("http:", "")}:_authToken=${token}\n`);
  const configured = await configuredScopes();
  const scopes = configured.map((scope) => [`npm_config_${scope}:registry`, url]);
  const logins = ["@", ...configured].map((scope) => [scope, { authToken: token }]);
  const preload = join(directory, "preload.cjs");
  await writeFile(preload, preloadScript(Object.fromEntries(scopes), new URL(url).port));
  await writeWrappers(join(directory, "bin"), url);
  const { no_proxy: lower, NO_PROXY: upper = lower } = process.env;
  const noProxy = [upper, "127.0.0.1"].filter(Boolean).join(",");
  return {
    ...Object.fromEntries(Object.entries(process.env).filter(([name]) => !withheld.test(name))),
    ...Object.fromEntries(scopes),
    NODE_OPTIONS: `--require ${JSON.stringify(preload)} ${process.env["NODE_OPTIONS"] ?? ""}`,
    // A project has many ways to name another registry. As their proxy, this one keeps the tools from reaching any.
    npm_config_proxy: url,
    npm_config_https_proxy: url,
    npm_config_noproxy: "none.invalid",
    npm_config_fetch_retries: "0",
    pnpm_config_http_proxy: url,
    pnpm_config_https_proxy: url,
    pnpm_config_no_proxy: "none.invalid",
    pnpm_config_fetch_retries: "0",
    YARN_ENABLE_TELEMETRY: "0",
    YARN_HTTP_PROXY: url,
    YARN_HTTPS_PROXY: url,
    PATH: `${join(directory, "bin")}:${process.env["PATH"]}`,
    PYTHONPATH: [join(directory, "bin"), process.env["PYTHONPATH"]].filter(Boolean).join(":"),
    SMALTI_REGISTRY: url,
    SMALTI_REGISTRY_TOKEN: token,
    NO_PROXY: noProxy,
    no_proxy: noProxy,
    npm_config_userconfig: npmrc,
    npm_config_registry: url,
    pnpm_config_registry: url,
    pnpm_config__auth: JSON.stringify({ [url]: Object.fromEntries(logins) }),
    YARN_REGISTRY: url,
    YARN_NPM_REGISTRY_SERVER: url,
    YARN_NPM_PUBLISH_REGISTRY: url,
    YARN_NPM_AUTH_TOKEN: token,
    YARN_NPM_ALWAYS_AUTH: "true",
    YARN_UNSAFE_HTTP_WHITELIST: "127.0.0.1",
    TWINE_REPOSITORY_URL: url,
    TWINE_USERNAME: "__token__",
    TWINE_PASSWORD: token,
    UV_PUBLISH_URL: url,
    // uv would skip what the project's former registry has.
    UV_PUBLISH_CHECK_URL: `${url}${emptyIndex.slice(1)}`,
    UV_PUBLISH_TOKEN: token,
  };
}
