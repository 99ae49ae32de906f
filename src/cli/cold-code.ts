/** V8's interrupt budget: the bytes of bytecode that a function executes before V8 considers optimising it. */
const interruptBudget = { young: 1_000_000, usual: 67_584 };
/** A process counts as young until it has used `cpuMs` of CPU time, which is checked every `everyMs`. */
const young = { cpuMs: 3000, everyMs: 2000 };
/** Delay before the flag is set, milliseconds. A changed flag makes Node recompile each built-in module that it loads. */
const startDelayMs = 250;

/**
 * Makes V8 optimise only long-running code while the process is young. Node 20 has no fast optimising tier, and spends
 * a fifth of that time on functions that are hardly called again. V8 does not guarantee that its flags can be changed
 * at run time, so this applies only to the version that was tested. A writer is long-lived, and gains nothing
 * (`docs/decisions/51-cold-code.md`).
 */
export function deferOptimisation(): void {
  if (!process.versions.v8.startsWith("11.3.")) return;
  setTimeout(() => void raiseBudgetWhileYoung(), startDelayMs).unref();
}

async function raiseBudgetWhileYoung(): Promise<void> {
  const { setFlagsFromString } = await import("node:v8");
  setFlagsFromString(`--interrupt-budget=${interruptBudget.young}`);
  const timer = setInterval(() => {
    if (process.cpuUsage().user < 1000 * young.cpuMs) return;
    setFlagsFromString(`--interrupt-budget=${interruptBudget.usual}`);
    clearInterval(timer);
  }, young.everyMs).unref();
}

/** Calls {@link deferOptimisation} if the host is a reader. */
export function deferOptimisationInReader({ role }: { readonly role: string }): void {
  if (role === "reader") deferOptimisation();
}
