/** Bytes of bytecode that a function runs between two looks of the optimiser at it. */
const interruptBudget = { young: 1_000_000, usual: 67_584 };
/** A process is young until it has used so much CPU time. It looks at that at an interval. */
const young = { cpuMs: 3000, everyMs: 2000 };
/** Delay before the flag is set, milliseconds. A changed flag makes Node recompile each built-in module that it loads. */
const loadedMs = 250;

/**
 * Has V8 optimise only code that runs long, while the process is young. Node 20 has no quick optimiser, and spends a fifth
 * of that time on functions that are hardly called again. V8 does not promise that its flags can be changed while it runs,
 * so this is done only in the version that was tried. A writer runs for long, and gains nothing (`docs/decisions/51-cold-code.md`).
 */
export function optimiseLater(): void {
  if (!process.versions.v8.startsWith("11.3.")) return;
  setTimeout(() => void whileYoung(), loadedMs).unref();
}

async function whileYoung(): Promise<void> {
  const { setFlagsFromString } = await import("node:v8");
  setFlagsFromString(`--interrupt-budget=${interruptBudget.young}`);
  const timer = setInterval(() => {
    if (process.cpuUsage().user < 1000 * young.cpuMs) return;
    setFlagsFromString(`--interrupt-budget=${interruptBudget.usual}`);
    clearInterval(timer);
  }, young.everyMs).unref();
}

/** Calls {@link optimiseLater} in a reader. */
export function optimiseLaterIn({ role }: { readonly role: string }): void {
  if (role === "reader") optimiseLater();
}
