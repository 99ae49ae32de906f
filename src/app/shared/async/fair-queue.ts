/** Total size of the change lists whose updates are fetched at the same time for one publisher, bytes. */
export const broughtBytesMax = 64 * 1024 * 1024;

interface Line {
  size: number;
  readonly waiting: { readonly size: number; readonly go: () => void }[];
}

/**
 * Runs work on behalf of several causes, each with a queue of its own. Tasks of one cause run at the same time up to a
 * total size; a larger task runs alone. So a task that hangs delays no other cause.
 */
export class FairQueue<Cause> {
  readonly #sizeMax: number;
  /** Causes with running tasks. Bound: publishers whose content is being fetched; removed when nothing waits. */
  readonly #lines = new Map<Cause, Line>();

  constructor(sizeMax: number) {
    this.#sizeMax = sizeMax;
  }

  async run<T>(cause: Cause, size: number, work: () => Promise<T>): Promise<T> {
    const line = this.#lines.get(cause) ?? { size: 0, waiting: [] };
    this.#lines.set(cause, line);
    if (line.waiting.length > 0 || !this.#fits(line, size))
      await new Promise<void>((go) => {
        line.waiting.push({ size, go });
      });
    else line.size += size;
    try {
      return await work();
    } finally {
      line.size -= size;
      this.#startWaiting(line);
      if (line.size === 0 && line.waiting.length === 0) this.#lines.delete(cause);
    }
  }

  #fits(line: Line, size: number): boolean {
    return line.size === 0 || line.size + size <= this.#sizeMax;
  }

  #startWaiting(line: Line): void {
    for (let next = line.waiting[0]; next !== undefined; next = line.waiting[0]) {
      if (!this.#fits(line, next.size)) return;
      line.waiting.shift();
      line.size += next.size;
      next.go();
    }
  }
}
