import type { Entry, NamedEntry } from "../../../../core/mirror/index.ts";
import { readAll } from "../../../shared/http/index.ts";
import { markerDirectory } from "../../../shared/repository-layout/index.ts";
import type { File } from "../files/file-headers.ts";
import { readerFor, type TreeHost } from "../files/tree-host.ts";
import { resolvePath, type TreeLocation } from "../files/tree-location.ts";

/** A repository has few suites and components. */
const namesMax = 256;

/** Where a directory is. */
export type Place = Pick<TreeLocation, "record" | "tree" | "names">;

/** A package repository at one height, as a host has it. Lookups throw `MissingNodeError` on a proxy. */
export class ServedRepository {
  readonly host: TreeHost;
  readonly place: Place;

  private constructor(host: TreeHost, place: Place) {
    this.host = host;
    this.place = place;
  }

  /** Follows links. Returns `undefined` for another directory. */
  static at(host: TreeHost, { record, tree, names }: Place): ServedRepository | undefined {
    const found = tree === "" ? undefined : resolvePath(host, { record, tree, names });
    if (found === undefined || "status" in found) return undefined;
    const repository = new ServedRepository(host, { record, tree, names: found.names });
    return repository.entry(markerDirectory)?.kind === "directory" ? repository : undefined;
  }

  /** The path in the tree. */
  inTree(path: string): string {
    return [...this.place.names, path].filter(Boolean).join("/");
  }

  entry(path: string): Entry | undefined {
    const { record, tree } = this.place;
    return this.host.archive.entry(record, tree, this.inTree(path).split("/").filter(Boolean));
  }

  uses(format: string): boolean {
    return this.entry(`${markerDirectory}/${format}`) !== undefined;
  }

  /** The entries of a small directory; none if it is absent or large. Follows links. */
  list(path: string): readonly NamedEntry[] {
    const { record, tree } = this.place;
    const names = this.inTree(path).split("/").filter(Boolean);
    const found = resolvePath(this.host, { record, tree, names });
    const entry =
      found && "names" in found ? this.host.archive.entry(record, tree, found.names) : undefined;
    const isSmall = entry?.kind === "directory" && entry.count <= namesMax;
    return isSmall ? this.host.archive.directories.list(entry.root) : [];
  }

  /** Returns a file that this host has, and that no takedown names. */
  file(path: string): File | undefined {
    const [entry, { blobs, takedowns }] = [this.entry(path), this.host];
    if (entry?.kind !== "file" || !blobs.has(entry.digest)) return undefined;
    const isWithheld =
      (takedowns?.followed(entry.digest).length ?? 0) > 0 ||
      takedowns?.localReason(entry.digest) !== undefined;
    return isWithheld ? undefined : entry;
  }

  async read(file: File, start = 0, end: number = file.size): Promise<Buffer> {
    if (start === end) return Buffer.alloc(0);
    return readAll(
      readerFor(this.host, file).stream(file.digest, start, end),
      end - start,
      file.digest,
    );
  }

  /** Returns the beginning of a text; empty without such a file. */
  async text(path: string, bytesMax: number): Promise<string> {
    const file = this.file(path);
    return file === undefined
      ? ""
      : (await this.read(file, 0, Math.min(file.size, bytesMax))).toString();
  }
}
