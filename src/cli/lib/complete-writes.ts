import { fstatSync, writeSync } from "node:fs";

/**
 * Makes standard output report a full disk. If it is a file, Node ignores a short write, so that `smalti cat > FILE`
 * would succeed with a truncated file.
 */
export function completeShortWrites(): void {
  const { fd } = process.stdout;
  if (!fstatSync(fd).isFile()) return;
  process.stdout._write = (piece: Buffer, _, done) => {
    try {
      for (let offset = 0; offset < piece.length;) offset += writeSync(fd, piece, offset);
    } catch (error) {
      return done(error as Error);
    }
    done();
  };
}
