// Reads `pnpm-lock.yaml`, and the `yarn.lock` of Yarn 1 and of later versions.

import * as v from "valibot";
import type { PackageRequest } from "./package-request.ts";

type Locked = readonly [name: string, request: PackageRequest];

const text = v.optional(v.string());
const pnpmLock = v.object({
  packages: v.optional(
    v.record(
      v.string(),
      v.object({ name: text, resolution: v.object({ integrity: text, tarball: text }) }),
    ),
    {},
  ),
});
const yarnLock = v.record(v.string(), v.object({ resolution: text }));

/** Splits `NAME@REST`. */
function splitName(spec: string): readonly [name: string, rest: string] {
  const at = spec.indexOf("@", 1);
  return at < 0 ? [spec, ""] : [spec.slice(0, at), spec.slice(at + 1)];
}

const originOf = (spec: string): string => /^[a-z][a-z+]*(?=:)/.exec(spec)?.[0] ?? "git";

function hostOf(url: string | undefined): string | undefined {
  const host = url !== undefined && URL.canParse(url) ? new URL(url).host : undefined;
  return host === "registry.yarnpkg.com" ? undefined : host;
}

async function parseYaml(source: string): Promise<readonly unknown[]> {
  // Imported lazily: nothing else reads YAML.
  const { parseAllDocuments } = (await import("yaml")).default;
  return parseAllDocuments(source, { schema: "failsafe", uniqueKeys: false }).map((document) => {
    if (document.errors[0] !== undefined) throw document.errors[0];
    return document.toJS();
  });
}

/** A key is `NAME@VERSION`; in older files it begins with a slash, may have one for the `@`, and ends with its peers. */
async function readPnpm(source: string): Promise<readonly Locked[]> {
  const documents = (await parseYaml(source)).map((one) => v.parse(pnpmLock, one).packages);
  return documents
    .flatMap(Object.entries<(typeof documents)[number][string]>)
    .map(([key, { name: own, resolution }]) => {
      const [, name, version] =
        /^\/?((?:@[^/]+\/)?[^/@]+)[@/](\d+\.\d+\.\d+[\w.+-]*?)(?:[(_].*)?$/.exec(key) ?? [];
      if (name !== undefined && version !== undefined && resolution.integrity !== undefined)
        return [
          name,
          { version, integrity: resolution.integrity, host: hostOf(resolution.tarball) },
        ];
      const [other, rest] = splitName(key);
      return [own ?? other, { elsewhere: originOf(rest || key) }];
    });
}

/** Its checksums are of Yarn's own archives. A patched package also has an entry of its own. */
async function readYarn(source: string): Promise<readonly Locked[]> {
  return Object.values(v.parse(yarnLock, (await parseYaml(source))[0])).flatMap(
    ({ resolution }): readonly Locked[] => {
      const [name, rest] = splitName(resolution ?? "");
      if (resolution === undefined || /^(patch:|workspace:\.$)/.test(rest)) return [];
      const [, version] = /^npm:([\w.+-]+)/.exec(rest) ?? [];
      return [
        [
          name,
          version === undefined ? { elsewhere: originOf(rest) } : { version, integrity: undefined },
        ],
      ];
    },
  );
}

/** Older entries have only the SHA-1 at the end of their URL. */
function integrityIn(url = ""): string | undefined {
  const hex = /#([0-9a-f]{40})$/.exec(url)?.[1];
  return hex && `sha1-${Buffer.from(hex, "hex").toString("base64")}`;
}

function readYarnClassic(source: string): readonly Locked[] {
  const entries = source
    .replaceAll("\r", "")
    .replace(/^#.*/gm, "")
    .split(/\n(?=\S)/);
  return entries
    .filter((entry) => entry.trim() !== "")
    .map((entry) => {
      const field = (key: string): string | undefined =>
        new RegExp(`^  ${key} "?([^"\\n]+)`, "m").exec(entry)?.[1];
      const [alias, spec] = splitName(
        /^"([^"]+)"|^[^,\n]+(?=,|:$)/m.exec(entry)?.[0].replaceAll('"', "") ?? "",
      );
      const [name, range] = spec.startsWith("npm:")
        ? splitName(spec.slice("npm:".length))
        : [alias, spec];
      if (/[:/]/.test(range)) return [name, { elsewhere: originOf(range) }];
      const version = v.parse(v.string(`${JSON.stringify(name)} has no version`), field("version"));
      const integrity = field("integrity") ?? integrityIn(field("resolved"));
      return [name, { version, integrity, host: hostOf(field("resolved")) }];
    });
}

/** Returns the packages of a lock file of pnpm or Yarn; `undefined` for another file. Throws if it is invalid. */
export async function readPnpmOrYarnLock(source: string): Promise<readonly Locked[] | undefined> {
  if (/^lockfileVersion:/m.test(source)) return readPnpm(source);
  if (/^"?__metadata"?:/m.test(source)) return readYarn(source);
  return /^# yarn lockfile v1/m.test(source) ? readYarnClassic(source) : undefined;
}
