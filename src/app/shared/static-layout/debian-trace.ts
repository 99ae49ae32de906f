/** Returns a mirror's trace file, given the master's. The first line has the format of `date -u`, and `Date` that of `date -uR`. */
export function debianTrace(
  changedMs: number,
  master: string,
  { host, creator }: { readonly host: string; readonly creator: string },
): string {
  const date = new Date(changedMs).toUTCString();
  const [weekday, day = "", month, year, time] = date.split(/,? /);
  const serial = /^Archive serial: \d+$/m.exec(master);
  return [
    `${weekday} ${month} ${day.replace(/^0/, " ")} ${time} UTC ${year}`,
    `Date: ${date.replace("GMT", "+0000")}`,
    ...(serial ?? []),
    `Creator: ${creator}`,
    `Running on host: ${host}`,
    "",
  ].join("\n");
}
