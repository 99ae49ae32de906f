import { keyFileName, markerDirectory } from "./layout.ts";

/** The commands with which the users of one client install from a repository. */
export interface ClientUsage {
  readonly client: string;
  readonly lines: readonly string[];
}

/** Returns the names in a directory of a repository; none if it is absent. */
type Lister = (path: string) => Promise<readonly string[]>;

/** Whether a suite or a component can have this name. It then needs no quotes anywhere. */
export const isAptName = (name: string): boolean =>
  /^\w[\w.+-]{0,63}$/.test(name) && !/^(superseded|index\.json|(In)?Release(\..*)?)$/.test(name);

/** Describes how to use the repository at a URL. `name` is that of its tree. Names from the tree cannot add a command. */
export async function describeUsage(
  address: string,
  name: string,
  list: Lister,
): Promise<readonly ClientUsage[]> {
  const formats = await list(markerDirectory);
  if (formats.length === 0) return [];
  const url = address.replace(/[^\w:/.@%+~[\]-]/gu, (one) =>
    Buffer.from(one).toString("hex").replace(/../g, "%$&"),
  );
  const id = `smalti-${name.replace(/[^\w.-]/g, "_")}`;
  const suites = (await list("dists")).filter(isAptName);
  const suite = suites.includes("stable") ? "stable" : (suites[0] ?? "stable");
  const components = (await list(`dists/${suite}`)).filter(isAptName).slice(0, 16).join(" ");
  const keyring = `/etc/apt/keyrings/${id}.asc`;
  const all = [
    [
      "apt",
      "apt",
      [
        `curl -fsSL --create-dirs -o ${keyring} '${url}/${keyFileName}'`,
        `echo 'deb [signed-by=${keyring}] ${url} ${suite} ${components}' >/etc/apt/sources.list.d/${id}.list`,
        "apt-get update",
      ],
    ],
    [
      "rpm",
      "dnf",
      [
        `printf '%s\\n' '[${id}]' 'name=${id}' 'baseurl=${url}' repo_gpgcheck=1 gpgcheck=0 'gpgkey=${url}/${keyFileName}' >/etc/yum.repos.d/${id}.repo`,
      ],
    ],
    ["npm", "npm or pnpm", [`npm install --registry '${url}/' PACKAGE`]],
    [
      "python",
      "pip or uv",
      [`pip install --index-url '${url}/simple/'${trustedHost(url)} PACKAGE`],
    ],
  ] as const;
  return all.flatMap(([format, client, lines]) =>
    formats.includes(format) ? { client, lines } : [],
  );
}

/** pip ignores a remote index without TLS unless it is named like this. */
function trustedHost(url: string): string {
  const host = /^http:\/\/(?!127\.|localhost[:/])([^/]+)/.exec(url)?.[1];
  return host === undefined ? "" : ` --trusted-host '${host}'`;
}
