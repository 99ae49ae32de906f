import { existsSync, globSync } from "node:fs";
import { mkdir, mkdtemp, rm } from "node:fs/promises";
import { dirname, join, resolve } from "node:path";
import { transferHoursMax } from "../command.ts";
import { authorizationOf, type Login } from "../login.ts";
import { withRetries } from "../retries.ts";
import { type GitOptions, git } from "./git-command.ts";
import { isTransient, withAdvice } from "./git-failures.ts";

/** A remote repository and its credentials. */
export interface Origin {
  readonly url: string;
  readonly login: Login | undefined;
}

type Setting = readonly [key: string, value: string];

interface RemoteOptions extends GitOptions {
  /** The repository to work in, if the command needs one. */
  readonly clone?: string;
  readonly settings?: readonly Setting[];
}

/** Runs the git commands that connect to a source. */
export class Remote {
  readonly url: string;
  /** A directory for temporary files. */
  readonly scratch: string;
  readonly #env: Readonly<Record<string, string>>;
  readonly #settings: readonly Setting[];

  private constructor(
    url: string,
    scratch: string,
    {
      env,
      settings,
    }: { readonly env: Record<string, string>; readonly settings: readonly Setting[] },
  ) {
    this.url = url;
    this.scratch = scratch;
    this.#env = env;
    this.#settings = settings;
  }

  /** Calls `work`, which fetches into `clone`, and again from its beginning after a transient failure. */
  static async use<T>(
    { url, login }: Origin,
    clone: string,
    work: (remote: Remote) => Promise<T>,
  ): Promise<T> {
    const directory = dirname(clone);
    await mkdir(directory, { recursive: true });
    const attempt = async (): Promise<T> => {
      const scratch = await mkdtemp(join(directory, "git-"));
      try {
        const settings = login === undefined ? [] : await loginSettings(scratch, url, login);
        const env = await authorityEnv(scratch, url);
        return await work(new Remote(url, scratch, { env, settings }));
      } finally {
        await rm(scratch, { recursive: true, force: true });
      }
    };
    return withRetries(attempt, { hasProgressed: watchObjects(clone) }).catch((error: unknown) => {
      throw withAdvice(error);
    });
  }

  run(args: readonly string[], options: RemoteOptions = {}): Promise<Buffer> {
    const { clone = this.scratch, settings = [], env, ...others } = options;
    return git(clone, args, {
      ...others,
      env: { ...this.#env, ...settingsEnv([...this.#settings, ...settings]), ...env },
      isTransient: (failure) => isTransient(this.url, failure),
      hoursMax: transferHoursMax,
    });
  }

  /** Also tells whether the source has spoken the smart protocol, the only one with packets. */
  async runTraced(
    args: readonly string[],
    options: RemoteOptions = {},
  ): Promise<{ readonly output: Buffer; readonly isSmart: boolean }> {
    const trace = join(this.scratch, "packets");
    await rm(trace, { force: true });
    const output = await this.run(args, { ...options, env: { GIT_TRACE_PACKET: trace } });
    return { output, isSmart: existsSync(trace) };
  }
}

/** Returns a function that tells whether a clone has gained objects. Git keeps only whole files of a broken transfer. */
function watchObjects(clone: string): () => boolean {
  const deadlineMs = performance.now() + transferHoursMax * 60 * 60_000;
  let most = 0;
  return () => {
    const files = globSync(["objects/pack/pack-*.pack", "objects/??/*"], { cwd: clone });
    const count = files.filter((file) => !file.endsWith(".temp")).length;
    const isFurther = count > most;
    most = Math.max(most, count);
    return isFurther && performance.now() < deadlineMs;
  };
}

/** Settings are passed in the environment, because other users of this machine could read arguments. */
const settingsEnv = (settings: readonly Setting[]): Record<string, string> => ({
  GIT_CONFIG_COUNT: String(settings.length),
  ...Object.fromEntries(settings.map(([key], i) => [`GIT_CONFIG_KEY_${i}`, key])),
  ...Object.fromEntries(settings.map(([, value], i) => [`GIT_CONFIG_VALUE_${i}`, value])),
});

/** The address to which the user's settings lead. */
export const effectiveUrl = async (directory: string, url: string): Promise<string> =>
  String(await git(directory, ["ls-remote", "--get-url", "--", url])).trim();

async function loginSettings(
  directory: string,
  url: string,
  login: Login,
): Promise<readonly Setting[]> {
  const { origin } = new URL(url);
  const target = await effectiveUrl(directory, url);
  // Git drops a header whose setting is less specific than one of the user's.
  const scope = target.startsWith(`${origin}/`) ? target : `${origin}/`;
  const authorization = authorizationOf(await withPassword(directory, url, login));
  return [
    [`http.${scope}.extraHeader`, `Authorization: ${authorization}`],
    // If the server refuses that login, git would erase the one that the user has saved.
    [`credential.${origin}.helper`, ""],
  ];
}

/** Git does not read the usual variables for certificate authorities. Its own settings come first. */
async function authorityEnv(directory: string, url: string): Promise<Record<string, string>> {
  const env: Record<string, string> = {};
  const { SSL_CERT_FILE: file, SSL_CERT_DIR: folder } = process.env;
  for (const [value, setting] of [
    [file, "CAInfo"],
    [folder, "CAPath"],
  ] as const) {
    const own = `GIT_SSL_${setting.toUpperCase()}`;
    if (!value || process.env[own] || !url.startsWith("https:")) continue;
    const set = await git(directory, ["config", "--get-urlmatch", `http.ssl${setting}`, url], {
      allowedExitCodes: [1],
    });
    if (set.length === 0) env[own] = resolve(value);
  }
  return env;
}

/** Asks git's credential helpers for the password of a user. A token in place of the name has none. */
async function withPassword(directory: string, url: string, login: Login): Promise<Login> {
  if (login.password !== "" || /\p{Cc}/u.test(login.user)) return login;
  const input = `url=${url}\nusername=${login.user}\n\n`;
  const output = await git(directory, ["credential", "fill"], { input, allowedExitCodes: [128] });
  const [, password = ""] = /^password=(.*)$/m.exec(String(output)) ?? [];
  return { ...login, password };
}
