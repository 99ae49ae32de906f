import { writeFile } from "node:fs/promises";
import type { Command } from "commander";
import { type ClockReading, type HostClock, readClocks } from "../../app/client/verify/index.ts";
import { CodedError } from "../../core/base/index.ts";
import type { TimeInterval } from "../../core/time/index.ts";
import { pc } from "../lib/colours.ts";
import { type CommonOptions, withOutput, withTrust } from "../lib/context.ts";
import { runsSoleWriter } from "../lib/known-hosts.ts";
import { loadNewestTrust } from "../lib/newest-trust.ts";
import { printJson, printLine, printTable } from "../lib/output.ts";

interface ClockOptions extends CommonOptions {
  readonly report?: string;
}

/** `smalti clock`: compares the clocks of the writers and of this machine. */
export function clockCommand(program: Command): void {
  withOutput(
    withTrust(
      program
        .command("clock")
        .description("compare this machine's clock with the writers' clocks; no clock is changed"),
    ),
  )
    .option(
      "--report <file>",
      "save the signed responses (Roughtime, RFC 10049), which prove which clocks disagree",
    )
    .action(clock);
}

async function clock(options: ClockOptions): Promise<void> {
  const trust = await loadNewestTrust(options, { mayBeStale: true });
  const reading = await readClocks(trust);
  const { agreed, clocks, responses } = reading;
  if (options.report !== undefined)
    await writeFile(options.report, `${JSON.stringify({ responses }, undefined, 2)}\n`);
  const spreadMs = clockSpreadMs(clocks.filter((hostClock) => !isWrong(hostClock, reading)));
  if (options.output === "json") printJson({ agreed: agreed ?? null, spreadMs, clocks });
  else printClocks(reading, spreadMs, { isAlone: await runsSoleWriter(options, trust) });
  if (agreed === undefined)
    throw new CodedError(
      "NO_QUORUM",
      "too few writers agree on the time; check that they are running and that their clocks are set",
    );
}

function printClocks(
  reading: ClockReading,
  spreadMs: number,
  { isAlone }: { readonly isAlone: boolean },
): void {
  const { agreed, clocks } = reading;
  printTable(
    ["clock", "ahead of this machine", ""],
    clocks.map((hostClock) => [
      hostClock.name,
      hostClock.offset === undefined ? "no response" : offsetText(hostClock.offset),
      hostClock.offset === undefined
        ? (hostClock.problem ?? "")
        : isWrong(hostClock, reading)
          ? pc.red("wrong")
          : "",
    ]),
  );
  if (agreed === undefined) return;
  if (isAlone) {
    printLine(
      `accuracy: unknown, since the only writer is on this machine; its clock shows ${new Date().toISOString()}`,
    );
    return;
  }
  printLine(`precision: the clocks that agree are within ${secondsText(spreadMs)} of one another`);
  const isAccurate = agreed.fromMs <= 0 && agreed.toMs >= 0;
  const aheadMs = (agreed.fromMs + agreed.toMs) / 2;
  const skewText = `this machine is ${secondsText(Math.abs(aheadMs))} ${aheadMs > 0 ? "behind" : "ahead"}; set its clock`;
  const withinMs = (agreed.toMs - agreed.fromMs) / 2;
  printLine(
    `accuracy: ${isAccurate ? `this machine is accurate to within ${secondsText(withinMs)}` : pc.red(skewText)}`,
  );
}

/** Whether a clock lies outside the interval that the others agree on. */
function isWrong({ offset }: HostClock, { agreed }: ClockReading): boolean {
  if (offset === undefined || agreed === undefined) return false;
  return offset.toMs < agreed.fromMs || offset.fromMs > agreed.toMs;
}

function clockSpreadMs(clocks: readonly HostClock[]): number {
  const middles = clocks.flatMap(({ offset }) => (offset === undefined ? [] : [midpoint(offset)]));
  return middles.length === 0 ? 0 : Math.max(...middles) - Math.min(...middles);
}

const midpoint = ({ fromMs, toMs }: TimeInterval): number => (fromMs + toMs) / 2;
const secondsText = (ms: number): string => `${(ms / 1000).toFixed(3)} s`;

function offsetText(offset: TimeInterval): string {
  const middle = midpoint(offset);
  const within = (offset.toMs - offset.fromMs) / 2;
  return `${middle < 0 ? "−" : "+"}${secondsText(Math.abs(middle))} ± ${secondsText(within)}`;
}
