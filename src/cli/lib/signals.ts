const signals = ["SIGINT", "SIGTERM", "SIGHUP", "SIGQUIT"] as const;

/** Runs `work`. A signal that arrives meanwhile ends the process as usual, but only after `cleanUp`. */
export async function withCleanupOnSignal<T>(
  cleanUp: () => Promise<unknown>,
  work: () => Promise<T>,
): Promise<T> {
  let ending: Promise<unknown> | undefined;
  const onSignal = (signal: NodeJS.Signals): void => {
    ending = cleanUp().finally(() => process.kill(process.pid, signal));
  };
  for (const signal of signals) process.once(signal, onSignal);
  try {
    return await work();
  } finally {
    await ending;
    for (const signal of signals) process.off(signal, onSignal);
  }
}
