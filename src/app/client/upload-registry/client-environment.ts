// Points npm, pnpm, Yarn, twine and uv at the temporary registry, and every program at a proxy that guards it.

import { mkdir, readFile, writeFile } from "node:fs/promises";
import { homedir } from "node:os";
import { dirname, join } from "node:path";
import { CodedError, shellQuote } from "../../../core/base/index.ts";
import { parseLeniently } from "../../shared/repository-layout/index.ts";
import { emptyIndex } from "./python-upload.ts";

/** The job's key, and settings that would send an upload elsewhere. */
const withheld =
  /^(SMALTI_KEY$|(https?|all|no)_proxy$|p?npm_config_(userconfig$|registry$|\w*proxy$|_auth|@.*:registry$)|YARN_NPM_AUTH_|TWINE_REPOSITORY|UV_PUBLISH_)/i;

const textOf = (path: string): Promise<string> => readFile(path, "utf8").catch(() => "");

/** The scopes to which the project's `.npmrc` files give a registry of their own. */
async function configuredScopes(): Promise<readonly string[]> {
  const scopes: string[] = [];
  for (let [at, below] = [process.cwd(), ""]; at !== below; [at, below] = [dirname(at), at])
    scopes.push(...((await textOf(join(at, ".npmrc"))).match(/@[\w.~-]+(?=:registry)/g) ?? []));
  return scopes;
}

/** The lines of the user's `.npmrc`, such as `tag` or `ignore-scripts`, without registries, logins and proxies. */
async function userSettings(): Promise<readonly string[]> {
  const [, file] =
    Object.entries(process.env).find(([name]) => /^npm_config_userconfig$/i.test(name)) ?? [];
  const lines = (await textOf((file ?? "~/.npmrc").replace(/^~(?=\/)/, homedir))).split(/\r?\n/);
  return lines.filter(
    (line) => /^\s*[a-z][\w-]*\s*=/i.test(line) && !/^[^=]*(registry|proxy)/i.test(line),
  );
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
 * npm and Yarn, so their sockets reach only the registry and their proxy, which learns of each other attempt.
 */
const preloadScript = (
  scopes: object,
  { registry, proxy }: Readonly<Record<"registry" | "proxy", URL>>,
): string => `
Object.assign(process.env, ${JSON.stringify(scopes)});
const fs = require("node:fs");
const [, main = ""] = process.argv;
if ([main, fs.existsSync(main) && fs.realpathSync(main)].some((one) => /\\/(npm(-cli)?|yarn(pkg|-[\\w.-]+)?)(\\.c?js)?$/.test(one))) {
  process.env.npm_config_proxy = process.env.npm_config_https_proxy = "${proxy}";
  const { Socket } = require("node:net");
  const { connect } = Socket.prototype;
  Socket.prototype.connect = function (...args) {
    const [first, host] = args.flat();
    const to = typeof first === "object" ? first : isNaN(first) ? { path: first } : { port: first, host };
    const address = (typeof to.host === "string" ? to.host : "localhost") + ":" + to.port;
    if (to.path || ["${registry.host}", "${proxy.host}"].includes(address)) return connect.apply(this, args);
    this.connecting = true;
    connect
      .call(new Socket(), ${proxy.port}, "127.0.0.1")
      .on("error", () => undefined)
      .on("close", () => this.destroy())
      .resume()
      .write("CONNECT " + address + " HTTP/1.1\\r\\n\\r\\n");
    return this;
  };
}
`;

/** uv prefers the proxy of its configuration files, which cannot reach loopback. Its other commands need those files. */
async function writeUvWrapper(directory: string): Promise<void> {
  const script = `#!/bin/sh
PATH=$(echo "$PATH" | tr : '\\n' | grep -vxF ${shellQuote(directory)} | paste -sd: -)
case " $* " in *" publish "*) export UV_NO_CONFIG=1 ;; esac
exec uv "$@"
`;
  await mkdir(directory);
  await writeFile(join(directory, "uv"), script, { mode: 0o700 });
}

/** With an empty list of exceptions, some tools would take the one of their configuration files. */
const noException = "none.invalid";

/** The addresses of the proxy for npm, pnpm and Yarn, and of that for all other programs. */
type Proxies = Readonly<Record<"npm" | "general", string>>;

/** Whatever names another registry, and however a tool is started, its request arrives at one of the proxies. */
const proxyVariables = ({ general, npm: url }: Proxies): NodeJS.ProcessEnv => ({
  http_proxy: general,
  HTTP_PROXY: general,
  https_proxy: general,
  HTTPS_PROXY: general,
  no_proxy: noException,
  NO_PROXY: noException,
  npm_config_noproxy: noException,
  pnpm_config_http_proxy: url,
  pnpm_config_https_proxy: url,
  pnpm_config_no_proxy: noException,
  YARN_HTTP_PROXY: url,
  YARN_HTTPS_PROXY: url,
  // A blocked request fails the run, so it is neither repeated nor made in passing.
  npm_config_fetch_retries: "0",
  pnpm_config_fetch_retries: "0",
  YARN_ENABLE_TELEMETRY: "0",
  PIP_DISABLE_PIP_VERSION_CHECK: "1",
});

/** Returns the environment of a command, and writes npm's settings into `directory`. Throws USAGE. */
export async function clientEnvironment(
  {
    url,
    token,
    proxies,
  }: { readonly url: string; readonly token: string; readonly proxies: Proxies },
  {
    directory,
    secretVariable,
  }: { readonly directory: string; readonly secretVariable?: string | undefined },
): Promise<NodeJS.ProcessEnv> {
  await refuseFixedRegistry();
  const npmrc = join(directory, "npmrc");
  const settings = [
    ...(await userSettings()),
    `registry=${url}`,
    `${url.replace("http:", "")}:_authToken=${token}`,
  ];
  await writeFile(npmrc, `${settings.join("\n")}\n`);
  const configured = await configuredScopes();
  const scopes = configured.map((scope) => [`npm_config_${scope}:registry`, url]);
  const logins = ["@", ...configured].map((scope) => [scope, { authToken: token }]);
  const preload = join(directory, "preload.cjs");
  await writeFile(
    preload,
    preloadScript(Object.fromEntries(scopes), {
      registry: new URL(url),
      proxy: new URL(proxies.npm),
    }),
  );
  await writeUvWrapper(join(directory, "bin"));
  const inherited = Object.entries(process.env).filter(
    ([name]) => !withheld.test(name) && name !== secretVariable,
  );
  return {
    ...Object.fromEntries(inherited),
    ...proxyVariables(proxies),
    ...Object.fromEntries(scopes),
    NODE_OPTIONS: `--require ${JSON.stringify(preload)} ${process.env["NODE_OPTIONS"] ?? ""}`,
    PATH: `${join(directory, "bin")}:${process.env["PATH"]}`,
    SMALTI_REGISTRY: url,
    SMALTI_REGISTRY_TOKEN: token,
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
