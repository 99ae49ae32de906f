/** CPU time that this process has used, milliseconds. Unlike the clock, it does not count what other processes do. */
export function cpuMs(): number {
  const { user, system } = process.cpuUsage();
  return (user + system) / 1000;
}
