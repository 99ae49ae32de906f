/** Bytes of bytecode that a function runs between two looks of the optimiser at it. V8's default is 67,584. */
const interruptBudget = 1_000_000;
/** Delay before the flag is set, milliseconds. A changed flag makes Node recompile each built-in module that it loads. */
const loadedMs = 250;

/**
 * Has V8 optimise only code that runs long. Node 20 has no quick optimiser, and spends a fifth of the time of a command
 * or a young reader on functions that are hardly called again. V8 does not promise that its flags can be changed while
 * it runs, so this is done only in the version that was tried, and never in a writer (`docs/decisions/51-cold-code.md`).
 */
export function optimiseLater(): void {
  if (!process.versions.v8.startsWith("11.3.")) return;
  const set = async (): Promise<void> =>
    (await import("node:v8")).setFlagsFromString(`--interrupt-budget=${interruptBudget}`);
  setTimeout(() => void set(), loadedMs).unref();
}

/** Does so in a host, unless it may sign. */
export function optimiseLaterIn({ role }: { readonly role: string }): void {
  if (role === "reader") optimiseLater();
}
