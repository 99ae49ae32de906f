// Builds small packages, also invalid ones that the real tools refuse to write.

import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { gzipSync } from "node:zlib";
import { zipSync } from "fflate";
import { must, put } from "./ecosystem.ts";

type Members = Readonly<Record<string, string | Buffer>>;

export function tarHeader(name: string, size: number): Buffer {
  const header = Buffer.alloc(512);
  header.write(name);
  const octal = size.toString(8).padStart(11, "0");
  header.write(
    ["0000644", "0000000", "0000000", octal, "00000000000", "        0"].join("\0"),
    100,
  );
  header.write("ustar\x0000", 257);
  const sum = header.reduce((total, byte) => total + byte, 0);
  header.write(`${sum.toString(8).padStart(6, "0")}\0`, 148);
  return header;
}

export function tarOf(members: Members): Buffer {
  const parts = Object.entries(members).flatMap(([name, content]) => {
    const bytes = Buffer.from(content);
    return [tarHeader(name, bytes.length), bytes, Buffer.alloc(-bytes.length & 511)];
  });
  return Buffer.concat([...parts, Buffer.alloc(1024)]);
}

export function debAround(control: Members, marker = ""): Buffer {
  const members = {
    "debian-binary": "2.0\n",
    ...control,
    "data.tar": tarOf({ "./marker": marker }),
  };
  const parts = Object.entries(members).flatMap(([name, content]) => [
    `${name.padEnd(16)}0           0     0     100644  ${String(content.length).padEnd(10)}\`\n`,
    content,
    "\n".repeat(content.length % 2),
  ]);
  return Buffer.concat(["!<arch>\n", ...parts].map((part) => Buffer.from(part)));
}

export const controlOf = (name: string, version: string, fields = ""): string =>
  `Package: ${name}\nVersion: ${version}\nArchitecture: all\nMaintainer: T <t@example.invalid>\n${fields}Description: test\n more\n`;

export const debOf = (name: string, version: string, { marker = "", fields = "" } = {}): Buffer =>
  debAround({ "control.tar": tarOf({ "./control": controlOf(name, version, fields) }) }, marker);

export const npmOf = (name: string, version: string, more: object = {}): Buffer =>
  gzipSync(tarOf({ "package/package.json": JSON.stringify({ name, version, ...more }) }));

const metadataOf = (name: string, version: string, fields: string): string =>
  `Metadata-Version: 2.1\nName: ${name}\nVersion: ${version}\n${fields}`;

export function wheelOf(name: string, version: string, fields = ""): Buffer {
  const info = {
    METADATA: Buffer.from(metadataOf(name, version, fields)),
    WHEEL: Buffer.from("Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n"),
    RECORD: Buffer.alloc(0),
  };
  const files = { [`${name}.py`]: Buffer.from("\n"), [`${name}-${version}.dist-info`]: info };
  return Buffer.from(zipSync(files, { mtime: "2020-01-02" }));
}

export const sdistOf = (name: string, version: string): Buffer =>
  gzipSync(tarOf({ [`${name}-${version}/PKG-INFO`]: metadataOf(name, version, "") }));

/** Needs `rpmbuild`. The package installs `/opt/NAME`. */
export async function rpmOf(directory: string, name: string, fields = ""): Promise<Buffer> {
  const spec = join(directory, "spec");
  const head = `Name: ${name}\nVersion: 1\nRelease: 1\nSummary: a <b> & c\nLicense: MIT\nBuildArch: noarch\n${fields}`;
  await put(
    spec,
    `${head}%description\ntext\n%install\ninstall -Dm644 ${spec} %{buildroot}/opt/${name}\n%files\n/opt/${name}\n`,
  );
  const macros = [`_topdir ${directory}`, `_dbpath ${directory}/db`, "__os_install_post %{nil}"];
  await must("rpmbuild", ["-bb", ...macros.flatMap((macro) => ["--define", macro]), spec]);
  return readFile(join(directory, `RPMS/noarch/${name}-1-1.noarch.rpm`));
}
