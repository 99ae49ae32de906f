import { createCipheriv, createHash } from "node:crypto";
import { closeSync, mkdirSync, openSync, statSync, writeSync } from "node:fs";
import { dirname, join } from "node:path";
import { Prng } from "../../src/core/base/index.ts";

export interface Package {
  readonly path: string;
  readonly size: number;
}

/** A log-normal distribution. As in a Linux distribution, the mean is twenty times the median. */
const sizes = { median: 60_000, sigma: 2.5, min: 700, max: 1e9 };

/** Returns packages of `bytes` in all, the same in every run. The first has a tenth of them, up to the largest size. */
export function packagesOf(bytes: number): readonly Package[] {
  const random = new Prng(1);
  const uniform = (): number => (1 + random.below(2 ** 30)) / 2 ** 30;
  const packages: Package[] = [];
  for (let left = bytes, i = 0; left > 0; i++) {
    const normal = Math.sqrt(-2 * Math.log(uniform())) * Math.cos(2 * Math.PI * uniform());
    const drawn = i === 0 ? bytes : sizes.min + sizes.median * Math.exp(sizes.sigma * normal);
    const size = Math.ceil(Math.min(drawn, sizes.max, bytes / 10, left));
    packages.push({
      path: `pool/main/${(i % 36).toString(36)}/source${i}/package${i}_1.0-1_amd64.deb`,
      size,
    });
    left -= size;
  }
  return packages;
}

/** Writes the files that a directory lacks. Nothing in them repeats. */
export function generate(directory: string, packages: readonly Package[]): void {
  const zeros = Buffer.alloc(2 ** 20);
  for (const { path, size } of packages) {
    const file = join(directory, path);
    if (statSync(file, { throwIfNoEntry: false })?.size === size) continue;
    mkdirSync(dirname(file), { recursive: true });
    const noise = createCipheriv(
      "aes-256-ctr",
      createHash("sha256").update(path).digest(),
      zeros.subarray(0, 16),
    );
    const fd = openSync(file, "w");
    for (let left = size; left > 0;) left -= writeSync(fd, noise.update(zeros.subarray(0, left)));
    closeSync(fd);
  }
}
