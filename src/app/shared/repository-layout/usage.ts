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
  /** Returns the names in a directory of it; none if that is absent or large. */
  readonly list: (path: string) => Promise<readonly string[]>;
  /** Whether npm and pip must take nothing from elsewhere, as under a waiting period. */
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
  const id = `smalti-${url
    .replace(/^\w+:\/\//, "")
    .replace(/[^\w.-]/g, "_")
    .slice(-200)}`;
  const usage: ClientUsage[] = [];
  for (const [format, describe] of clients)
    if (formats.includes(format))
      usage.push({ format, ...(await describe({ ...given, url, id })) });
  return usage;
}

type Commands = Omit<ClientUsage, "format">;
/** `id` names the files of a client's settings. */
type Place = UsagePlace & { readonly id: string };

const clients = [
  ["apt", apt],
  ["rpm", rpm],
  ["npm", pnpm],
  ["npm", npm],
  ["python", pip],
  ["python", uv],
] as const;

async function apt({ url, id, list, suite: wanted }: Place): Promise<Commands> {
  const suites = (await list("dists")).filter(isAptName);
  const suite =
    [wanted, "stable"].find((one) => one && suites.includes(one)) ?? suites[0] ?? "stable";
  const others = suites.filter((one) => one !== suite).slice(0, 16);
  const names = (await list(`dists/${suite}`)).filter(isAptName).slice(0, 16);
  const tables = await Promise.all(names.map((name) => list(`dists/${suite}/${name}`)));
  const components = names.filter((_, i) => tables[i]?.length).join(" ") || "main";
  // A user may want several suites, and each may have its own key.
  const name = suite === "stable" ? id : `${id.slice(0, 150)}_${suite.replaceAll("+", "_")}`;
  const keyring = `/etc/apt/keyrings/${name}.asc`;
  return {
    client: "apt",
    lines: [
      // apt reads the key as an unprivileged user.
      `install -d -m 755 /etc/apt/keyrings/ && curl -fsSL -o ${keyring} '${url}/dists/${suite}/${keyFileName}' && chmod 644 ${keyring}`,
      `echo 'deb [signed-by=${keyring}] ${url} ${suite} ${components}' >/etc/apt/sources.list.d/${name}.list`,
      "apt-get update",
    ],
    signedIndex: `dists/${suite}/Release`,
    ...(others.length > 0 && {
      note: `This uses the suite ${suite}. The others are: ${others.join(", ")}`,
    }),
  };
}

function rpm({ url, id }: Place): Commands {
  return {
    client: "dnf",
    lines: [
      `printf '%s\\n' '[${id}]' 'name=${id}' 'baseurl=${url}' repo_gpgcheck=1 gpgcheck=0 'gpgkey=${url}/repodata/${keyFileName}' >/etc/yum.repos.d/${id}.repo`,
    ],
    signedIndex: "repodata/repomd.xml",
  };
}

/** The address at which a host serves its own names, and sends clients to their usual registry for all others. */
function orElse(url: string, usual: string): string {
  // The usual registry has this address in it if the command has run before.
  const own = url.replace("://", "/").replace(/[+[\]]/g, "\\$&");
  const edits = ["s#^([a-z]+)://([^/]*@)?#/\\1/#", `s#/${own}/.or(.*)/.get#\\1#`, "s#/+$##"];
  return `"${url}/.or$(${usual} | sed -E '${edits.join("; ")}')/.get/"`;
}

/** A client prefers the registry of a scope. If the user has another for a scope of the repository, this prints it, and fails. */
async function scopeGuard(client: string, { url, list }: Place): Promise<string> {
  const scopes = (await list("")).filter((name) => /^@[\w.~-]+$/.test(name));
  if (scopes.length === 0) return "";
  return `! ${client} config list | grep -E '^[^;]*(${scopes.join("|")}):registry' | grep -vF '${url}' && `;
}

/** The setting stays in the project, so that no later command asks a public registry for these names. */
async function npm(place: Place): Promise<Commands> {
  const { url, isSelfContained } = place;
  const settings = `"registry=$registry"${isSelfContained ? "" : " replace-registry-host=never"}`;
  const lines = [
    `registry=${isSelfContained ? `'${url}/'` : orElse(url, 'cd "$(npm prefix)" && npm config get registry')}`,
    `printf '\\n%s\\n' ${settings} >>"$(npm prefix)/.npmrc"`,
    // A variable of the environment would override the file.
    `${await scopeGuard("npm", place)}npm install --registry "$registry" PACKAGE`,
  ];
  return { client: "npm", lines, ...(!isSelfContained && { note: otherNames(`${url}/`) }) };
}

/** pnpm reads the settings at the root of its workspace. Nothing is installed if another setting wins. */
async function pnpm(place: Place): Promise<Commands> {
  const { url, isSelfContained } = place;
  const lines = [
    `registry=${isSelfContained ? `'${url}/'` : orElse(url, "pnpm config get registry")}`,
    `printf '\\n%s\\n' "registry=$registry" >>"$(dirname "$(pnpm root -w 2>/dev/null || pnpm root)")/.npmrc"`,
    `${await scopeGuard("pnpm", place)}pnpm config get registry | grep -F "$registry" && pnpm add PACKAGE`,
  ];
  const note =
    "If pnpm-workspace.yaml or the environment names a registry, put this address there.";
  return { client: "pnpm", lines, note };
}

const otherNames = (plain: string): string =>
  `Other packages come from your usual registry. To take nothing from there, use ${plain}`;

/** pip takes the highest version in any index, so the command replaces further indices too. */
function pip({ url, isSelfContained }: Place): Commands {
  const configured =
    "pip config list | grep -E '^(global|install).index-url' | tail -1 | cut -d\\' -f2";
  const index = isSelfContained
    ? [`index='${url}/simple/'`]
    : [
        `usual=\${PIP_INDEX_URL:-$(${configured})}`,
        `index=${orElse(`${url}/simple`, 'echo "$usual"')}`,
      ];
  // pip ignores a remote index without TLS unless it is named like this.
  const host = /^http:\/\/(?!127\.|localhost[:/])([^/]+)/.exec(url)?.[1];
  const trusted = host === undefined ? "" : ` --trusted-host '${host}'`;
  return {
    client: "pip",
    ...(!isSelfContained && { note: otherNames(`${url}/simple/`) }),
    lines: [
      ...index,
      `PIP_EXTRA_INDEX_URL="$index" pip install --index-url "$index"${trusted} PACKAGE`,
    ],
  };
}

/** With this strategy, uv takes each name from the first index that has it. Its settings may have another. */
function uv({ url, isSelfContained }: Place): Commands {
  const others = isSelfContained ? ` --default-index '${url}/simple/' --no-config` : "";
  return {
    client: "uv",
    lines: [
      `uv pip install --index '${url}/simple/' --index-strategy first-index${others} PACKAGE`,
    ],
  };
}
