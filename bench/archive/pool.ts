import { hash } from "node:crypto";
import {
  existsSync,
  linkSync,
  mkdirSync,
  readFileSync,
  rmSync,
  symlinkSync,
  utimesSync,
  writeFileSync,
} from "node:fs";
import { basename, dirname, join } from "node:path";

const architectures = ["amd64", "arm64", "i386", "riscv64", "s390x"];
const binaries = ["", "-common", "-dbgsym", "-dev", "-doc"];
const prefixes = ["", "", "", "lib", "lib", "node-", "python3-", "ruby-"];
const filesPerPackage = architectures.length * binaries.length;
/** Of every hundred entries, these two are links to the entry before them. */
const links = { symbolic: 37, hard: 87 };
/** The files are dated in the past, as those of a real archive. POSIX seconds. */
const createdS = 1_600_000_000;

/**
 * A generated tree in the shape of a Debian pool: 25 entries for each package, and contents of 100 to 300 bytes. The
 * number of entries alone determines the paths. A later run reuses the tree.
 */
export class Pool {
  readonly root: string;
  readonly files: number;
  /** Holds the number of changes so far. It exists only if the tree is complete. */
  readonly #marker: string;

  constructor(directory: string, files: number) {
    this.root = join(directory, `pool-${files}`);
    this.files = files;
    this.#marker = `${this.root}.changes`;
  }

  pathOf(index: number): string {
    const [number, file] = [Math.floor(index / filesPerPackage), index % filesPerPackage];
    const random = hash("sha256", `package ${number}`, "buffer");
    const letters = random.subarray(2, 6 + (random.readUInt8(0) % 6)).map((n) => 97 + (n % 26));
    const prefix = prefixes[random.readUInt8(1) % prefixes.length];
    const name = `${prefix}${Buffer.from(letters).toString()}${number}`;
    const section = name.slice(0, prefix === "lib" ? 4 : 1);
    const version = `${random.readUInt8(20) % 12}.${random.readUInt8(21) % 40}-1`;
    const binary = binaries[Math.floor(file / architectures.length)];
    const architecture = architectures[file % architectures.length];
    return `pool/main/${section}/${name}/${name}${binary}_${version}_${architecture}.deb`;
  }

  /** Generates the tree, unless an earlier run did. */
  generate(): void {
    if (existsSync(this.#marker)) return;
    rmSync(this.root, { recursive: true, force: true });
    let previous = "";
    for (let index = 0; index < this.files; index++) {
      const path = join(this.root, this.pathOf(index));
      if (index % filesPerPackage === 0) mkdirSync(dirname(path), { recursive: true });
      if (index % 100 === links.symbolic) symlinkSync(basename(previous), path);
      else if (index % 100 === links.hard) linkSync(previous, path);
      else writeVersion(path, 0);
      previous = path;
    }
    writeFileSync(this.#marker, "0");
  }

  /** Gives new content to at most `count` files, each in another package. Returns their paths. */
  change(count: number): readonly string[] {
    const version = Number(readFileSync(this.#marker, "utf8")) + 1;
    writeFileSync(this.#marker, String(version));
    const packages = Math.floor(this.files / filesPerPackage);
    const length = Math.min(count, packages);
    return Array.from({ length }, (_, i) => {
      // The first ten entries of a package are neither links nor their targets.
      const first = Math.floor((i * packages) / length) * filesPerPackage;
      const path = this.pathOf(first + (version % 10));
      writeVersion(join(this.root, path), version);
      return path;
    });
  }
}

function writeVersion(path: string, version: number): void {
  const random = hash("sha256", `${basename(path)} ${version}`, "buffer");
  writeFileSync(path, Buffer.alloc(100 + (random.readUInt16BE(0) % 201), random));
  utimesSync(path, createdS + version, createdS + version);
}
