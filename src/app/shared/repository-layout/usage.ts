import { keyFileName, markerDirectory } from "./layout.ts";

/** The commands with which the users of one client install from a repository. */
export interface ClientUsage {
  readonly format: string;
  readonly client: string;
  readonly lines: readonly string[];
  /** The index whose key the commands install. */
  readonly signedIndex?: string;
  readonly note?: string;
}

/** A repository, as its users reach it. */
export interface UsagePlace {
  readonly url: string;
  readonly tree: string;
  /** Returns the names in a directory of it; none if that is absent or large. */
  readonly list: (path: string) => Promise<readonly string[]>;
  /** Whether npm and pip must take nothing from elsewhere, as with a mirror or a waiting period. */
  readonly isSelfContained?: boolean;
  /** Default: `stable`, or else the first. */
  readonly suite?: string | undefined;
}

/** Whether a suite or a component can have this name. It then needs no quotes anywhere. */
export const isAptName = (name: string): boolean =>
  /^\w[\w.+-]{0,63}$/.test(name) && !/^(superseded|index\.json|(In)?Release(\..*)?)$/.test(name);

/** Describes how to use a repository. Names from its tree cannot add a command. */
export async function describeUsage(given: UsagePlace): Promise<readonly ClientUsage[]> {
  const formats = await given.list(markerDirectory);
  const url = given.url.replace(/[^\w:/.@%+~[\]-]/gu, (one) =>
    Buffer.from(one).toString("hex").replace(/../g, "%$&"),
  );
  const place = { ...given, url, tree: `smalti-${given.tree.replace(/[^\w.-]/g, "_")}` };
  const usage: ClientUsage[] = [];
  for (const [format, describe] of Object.entries({ apt, rpm, npm, python }))
    if (formats.includes(format)) usage.push({ format, ...(await describe(place)) });
  return usage;
}

type Commands = Omit<ClientUsage, "format">;

async function apt({ url, tree: id, list, suite: wanted }: UsagePlace): Promise<Commands> {
  const suites = (await list("dists")).filter(isAptName);
  const suite =
    [wanted, "stable"].find((one) => one && suites.includes(one)) ?? suites[0] ?? "stable";
  const others = suites.filter((one) => one !== suite).slice(0, 16);
  const components = (await list(`dists/${suite}`)).filter(isAptName).slice(0, 16).join(" ");
  const keyring = `/etc/apt/keyrings/${id}.asc`;
  return {
    client: "apt",
    lines: [
      `curl -fsSL --create-dirs -o ${keyring} '${url}/dists/${suite}/${keyFileName}'`,
      `echo 'deb [signed-by=${keyring}] ${url} ${suite} ${components}' >/etc/apt/sources.list.d/${id}.list`,
      "apt-get update",
    ],
    signedIndex: `dists/${suite}/Release`,
    ...(others.length > 0 && {
      note: `This uses the suite ${suite}. The others are: ${others.join(", ")}`,
    }),
  };
}

const rpm = ({ url, tree: id }: UsagePlace): Commands => ({
  client: "dnf",
  lines: [
    `printf '%s\\n' '[${id}]' 'name=${id}' 'baseurl=${url}' repo_gpgcheck=1 gpgcheck=0 'gpgkey=${url}/repodata/${keyFileName}' >/etc/yum.repos.d/${id}.repo`,
  ],
  signedIndex: "repodata/repomd.xml",
});

/** Returns the scopes of the npm packages, or none if some package has no scope. */
async function onlyScopes({ list }: UsagePlace): Promise<readonly string[]> {
  const names = await list("");
  for (const name of names.filter((one) => !/^[@.]/.test(one)))
    if ((await list(name)).includes("-")) return [];
  const scopes = names.filter((name) => /^@[\w.~-]+$/.test(name));
  return scopes.length <= 8 ? scopes : [];
}

/** The address at which a host serves its own names, and sends clients to their usual registry for all others. */
const orElse = (url: string, usual: string): string =>
  `${url}/.or/$(${usual} | sed -E 's#://(.*@)?#/#')/.get/`;

/** The setting stays in the project, so that no later command asks a public registry for these names. */
async function npm(place: UsagePlace): Promise<Commands> {
  const { url, isSelfContained } = place;
  const client = "npm or pnpm";
  if (isSelfContained) return { client, lines: [`npm install --registry '${url}/' PACKAGE`] };
  const scoped = (await onlyScopes(place)).map((scope) => `'${scope}:registry=${url}/'`);
  const save = (settings: string): string =>
    `printf '\\n%s\\n' ${settings} >>"$(npm prefix)/.npmrc"`;
  if (scoped.length > 0) return { client, lines: [save(scoped.join(" ")), "npm install PACKAGE"] };
  const lines = [
    `registry="${orElse(url, "npm config get registry")}"`,
    save('"registry=$registry" replace-registry-host=never'),
    // A variable of the environment would override the file.
    'npm install --registry "$registry" PACKAGE',
  ];
  return { client, lines };
}

/** With `--extra-index-url`, a stranger's higher version of the same name would win. */
function python({ url, isSelfContained }: UsagePlace): Commands {
  const usual = "pip config list | grep -m1 '\\.index-url=' | cut -d\\' -f2";
  const index = isSelfContained ? `'${url}/simple/'` : `"${orElse(`${url}/simple`, usual)}"`;
  // pip ignores a remote index without TLS unless it is named like this.
  const host = /^http:\/\/(?!127\.|localhost[:/])([^/]+)/.exec(url)?.[1];
  const trusted = host === undefined ? "" : ` --trusted-host '${host}'`;
  return { client: "pip or uv", lines: [`pip install --index-url ${index}${trusted} PACKAGE`] };
}
