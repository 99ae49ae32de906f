// Points npm, pnpm, Yarn, twine and uv at the temporary registry.

import { readFile, writeFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import { CodedError } from "../../../core/base/index.ts";
import { parseLeniently } from "../../shared/repository-layout/index.ts";

/** The job's key, and settings that would send an upload elsewhere. */
const withheld =
  /^(SMALTI_KEY$|npm_config_(userconfig$|registry$|_auth|@.*:registry$)|YARN_NPM_AUTH_|TWINE_REPOSITORY|UV_PUBLISH_)/i;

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

/** Returns the environment of a command, and writes npm's settings into `directory`. Throws USAGE. */
export async function clientEnvironment(
  { url, token }: { readonly url: string; readonly token: string },
  directory: string,
): Promise<NodeJS.ProcessEnv> {
  await refuseFixedRegistry();
  const npmrc = join(directory, "npmrc");
  await writeFile(npmrc, `registry=${url}\n${url.replace("http:", "")}:_authToken=${token}\n`);
  const scopes = (await configuredScopes()).map((scope) => [`npm_config_${scope}:registry`, url]);
  const { no_proxy: lower, NO_PROXY: upper = lower } = process.env;
  const noProxy = [upper, "127.0.0.1"].filter(Boolean).join(",");
  return {
    ...Object.fromEntries(Object.entries(process.env).filter(([name]) => !withheld.test(name))),
    ...Object.fromEntries(scopes),
    SMALTI_REGISTRY: url,
    SMALTI_REGISTRY_TOKEN: token,
    NO_PROXY: noProxy,
    no_proxy: noProxy,
    npm_config_noproxy: noProxy,
    npm_config_userconfig: npmrc,
    npm_config_registry: url,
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
    UV_PUBLISH_TOKEN: token,
  };
}
