// Describes an RPM package as `primary.xml` and `filelists.xml` do.

import {
  demand,
  type InspectedPackage,
  type PackageFacts,
  type PackageFile,
  validField,
} from "./package-format.ts";
import { type RpmHeader, readRpm } from "./rpm-header.ts";

const tags = {
  name: 1000,
  version: 1001,
  release: 1002,
  epoch: 1003,
  summary: 1004,
  description: 1005,
  buildTime: 1006,
  buildhost: 1007,
  size: 1009,
  vendor: 1011,
  license: 1014,
  packager: 1015,
  group: 1016,
  url: 1020,
  arch: 1022,
  fileModes: 1030,
  fileFlags: 1037,
  sourcerpm: 1044,
  noSource: 1051,
  noPatch: 1052,
  sourcePackage: 1106,
  directoryIndices: 1116,
  baseNames: 1117,
  directories: 1118,
  longSize: 5009,
} as const;

/** The tags with the names, flags and versions of each kind of dependency. */
const dependencyTags = {
  provides: [1047, 1112, 1113],
  requires: [1049, 1048, 1050],
  conflicts: [1054, 1053, 1055],
  obsoletes: [1090, 1114, 1115],
  suggests: [5049, 5051, 5050],
  enhances: [5055, 5057, 5056],
  recommends: [5046, 5048, 5047],
  supplements: [5052, 5054, 5053],
} as const;
const comparisons: Readonly<Record<number, string>> = {
  2: "LT",
  4: "GT",
  8: "EQ",
  10: "LE",
  12: "GE",
};
/** The flags of a requirement that a script has during the installation. */
const scriptFlags = 0x6e0;
const ghostFlag = 0x40;
/** dnf resolves dependencies on these files without `filelists.xml`. */
const primaryFile = /^\/etc\/|bin\/|^\/usr\/lib\/sendmail$/;
/** The attributes and texts of one package: in bytes, and as a multiple of its header. Each path repeats its directory. */
const xmlMax = { bytes: 48 * 1024 * 1024, factor: 16 };

/** dnf parses paths and dependencies recursively, and crashes on very deep ones. */
const nameLengthMax = 4096;

type Attributes = Readonly<Record<string, string | number | undefined>>;

/** Writes the elements of one package, within one limit. */
class XmlWriter {
  readonly #bytesMax: number;
  #bytes = 0;

  constructor({ start, end }: RpmHeader) {
    this.#bytesMax = Math.min(xmlMax.bytes, xmlMax.factor * (end - start));
  }

  /** XML cannot express most control characters, and one would make the whole index unreadable. */
  #escape(text: string): string {
    demand(text.length <= 256 * 1024, "a text in its header is too long");
    const escaped = text
      .replace(/(?![\t\n\r])[\p{Cc}\uFFFE\uFFFF]/gu, "\uFFFD")
      .replace(/[&<>"\r]/g, (one) => `&#${one.charCodeAt(0)};`);
    this.#bytes += Buffer.byteLength(escaped) + 20;
    demand(this.#bytes <= this.#bytesMax, "its paths and dependencies are too long for an index");
    return escaped;
  }

  readonly element = (
    name: string,
    attributes: Attributes,
    content: string | readonly string[] = "",
  ): string => {
    const pairs = Object.entries(attributes).flatMap(([key, value]) =>
      value === undefined ? [] : ` ${key}="${this.#escape(String(value))}"`,
    );
    const inner = typeof content === "string" ? this.#escape(content) : `\n${content.join("")}`;
    return [`<${name}`, ...pairs, inner === "" ? "/>\n" : `>${inner}</${name}>\n`].join("");
  };
}

function dependencies(header: RpmHeader, { element }: XmlWriter): readonly string[] {
  return Object.entries(dependencyTags).flatMap(([kind, [nameTag, flagTag, versionTag]]) => {
    const [allFlags, versions] = [header.numbers(flagTag), header.texts(versionTag)];
    const entries = header.texts(nameTag).flatMap((name, i) => {
      const [bits = 0, version = ""] = [allFlags[i], versions[i]];
      const [, epoch = "0", ver, rel] = /^(?:(\d+):)?([^-]+)(?:-(.*))?$/s.exec(version) ?? [];
      const flags = ver && comparisons[bits & 0xe];
      const pre = kind === "requires" && (bits & scriptFlags) !== 0 ? 1 : undefined;
      demand(
        name !== "" && name.length <= nameLengthMax,
        "a dependency has no name, or one that is too long",
      );
      return name.startsWith("rpmlib(")
        ? []
        : element("rpm:entry", { name, ...(flags && { flags, epoch, ver, rel }), pre });
    });
    return entries.length === 0 ? [] : element(`rpm:${kind}`, {}, [...new Set(entries)]);
  });
}

function files(
  header: RpmHeader,
  { element }: XmlWriter,
): readonly { readonly xml: string; readonly isPrimary: boolean }[] {
  const [indices, modes, flags] = [tags.directoryIndices, tags.fileModes, tags.fileFlags].map(
    (tag) => header.numbers(tag),
  );
  const directories = header.texts(tags.directories);
  return header.texts(tags.baseNames).map((name, i) => {
    const directory = directories[indices?.[i] ?? -1];
    demand(directory !== undefined, "its list of files is damaged");
    demand(directory.length + name.length <= nameLengthMax, "one of its paths is too long");
    const ghost = ((flags?.[i] ?? 0) & ghostFlag) === 0 ? undefined : "ghost";
    const type = ((modes?.[i] ?? 0) & 0o170000) === 0o040000 ? "dir" : ghost;
    return {
      xml: element("file", { type }, directory + name),
      isPrimary: primaryFile.test(directory + name),
    };
  });
}

/** Some tools write no `SOURCERPM`. rpm then knows a source package by its tag, or by its files, which have no directory. */
function architectureOf(header: RpmHeader): string {
  const isSource =
    !header.has(tags.sourcerpm) &&
    (header.has(tags.sourcePackage) || header.texts(tags.directories)[0] === "");
  if (!isSource) return validField("architecture", header.texts(tags.arch)[0], /^\w+$/);
  return header.has(tags.noSource) || header.has(tags.noPatch) ? "nosrc" : "src";
}

/** Returns the path of an RPM package. Its text has the entries of both indices, with NUL between them. */
export async function inspectRpm(file: PackageFile): Promise<InspectedPackage> {
  const { header, archiveBytes } = await readRpm(file);
  const xml = new XmlWriter(header);
  const { element } = xml;
  const text = (tag: keyof typeof tags): string | undefined => header.texts(tags[tag])[0];
  const number = (tag: keyof typeof tags): number | undefined => header.numbers(tags[tag])[0];
  const name = validField("name", text("name"), /^\w[\w.+-]*$/);
  const [ver, rel] = (["version", "release"] as const).map((tag) =>
    validField(tag, text(tag), /^[\w.+~^]+$/),
  );
  const arch = architectureOf(header);
  const path = `packages/${name}/${name}-${ver}-${rel}.${arch}.rpm`;
  const version = element("version", { epoch: number("epoch") ?? 0, ver, rel });
  const listed = files(header, xml);
  const primary = element("package", { type: "rpm" }, [
    element("name", {}, name),
    element("arch", {}, arch),
    version,
    element("checksum", { type: "sha256", pkgid: "YES" }, file.digest),
    ...(["summary", "description", "packager", "url"] as const).map((tag) =>
      element(tag, {}, text(tag)),
    ),
    element("time", { file: number("buildTime") ?? 0, build: number("buildTime") ?? 0 }),
    element("size", {
      package: file.size,
      installed: number("longSize") ?? number("size") ?? 0,
      archive: archiveBytes,
    }),
    element("location", { href: path }),
    element("format", {}, [
      ...(["license", "vendor", "group", "buildhost", "sourcerpm"] as const).map((tag) =>
        element(`rpm:${tag}`, {}, text(tag)),
      ),
      element("rpm:header-range", { start: header.start, end: header.end }),
      ...dependencies(header, xml),
      ...listed.flatMap((one) => (one.isPrimary ? one.xml : [])),
    ]),
  ]);
  const filelist = element("package", { pkgid: file.digest, name, arch }, [
    version,
    ...listed.map((one) => one.xml),
  ]);
  return { path, index: "repodata/repomd.xml", text: `${primary}\0${filelist}` };
}

/** Implements `PackageFormat.describe`. */
export function describeRpm(path: string, text: string): PackageFacts {
  const field = (pattern: RegExp): string => pattern.exec(text)?.[1] ?? "";
  const [name, architecture] = [field(/<name>([^<]*)/), field(/<arch>([^<]*)/)];
  const [, epoch, ver, rel] = /<version epoch="(\d+)" ver="([^"]*)" rel="([^"]*)"/.exec(text) ?? [];
  return {
    name,
    version: `${epoch === "0" ? "" : `${epoch}:`}${ver}-${rel}`,
    architecture,
    summary: field(/<summary>([^<]{0,300})/).replace(/&#(\d\d);/g, (_, code: string) =>
      String.fromCharCode(Number(code)),
    ),
    timeMs: 1000 * Number(field(/ build="(\d{1,11})"/)) || undefined,
    defaultPath: `packages/${name}/${name}-${ver}-${rel}.${architecture}.rpm`,
    files: [{ path, digest: field(/pkgid="YES">(\w+)/) }],
    marks: [],
    isAdded: false,
  };
}

/** Returns an entry whose package is at another path, which must need no escaping. */
export const relocateRpm = (text: string, path: string): string =>
  text.replace(/(?<=<location href=")[^"]*/, () => path);
