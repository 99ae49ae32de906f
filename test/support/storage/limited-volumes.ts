// File systems that lack what a tree can have. They need root.

import { execFileSync } from "node:child_process";
import { mkdirSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { TestContext } from "node:test";
import { needTools } from "../tools.ts";

const run = (program: string, ...args: string[]): string =>
  execFileSync(program, args, { encoding: "utf8", stdio: "pipe" }).trim();

const mounts = {
  /** It ignores case, and has no links or modes. */
  exfat(work: string, point: string): void {
    needTools("mkfs.exfat", "mount.exfat-fuse");
    const image = join(work, "image");
    run("truncate", "-s", "128M", image);
    run("mkfs.exfat", image);
    const device = run("losetup", "-f", "--show", image);
    try {
      run("mount.exfat-fuse", device, point);
    } finally {
      run("losetup", "-d", device);
    }
  },
  /** It refuses chmod, as SMB shares often do. */
  share(work: string, point: string): void {
    needTools("bindfs");
    mkdirSync(join(work, "share"));
    run("bindfs", "--chmod-deny", join(work, "share"), point);
  },
};

export type VolumeKind = keyof typeof mounts;

/** Mounts an empty volume until the test ends, and returns its path. */
export function limitedVolume(t: TestContext, kind: VolumeKind): string {
  const work = mkdtempSync(join(tmpdir(), "smalti-volume-"));
  const point = join(work, "mount");
  mkdirSync(point);
  mounts[kind](work, point);
  t.after(() => {
    run("umount", "--lazy", point);
    rmSync(work, { recursive: true });
  });
  return point;
}
