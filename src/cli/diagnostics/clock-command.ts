import { writeFile } from "node:fs/promises";
import type { Command } from "commander";
import { type ClockReading, type HostClock, readClocks } from "../../app/client/trees/index.ts";
import { CodedError } from "../../core/base/index.ts";
import type { TimeInterval } from "../../core/time/index.ts";
import { pc } from "../lib/colours.ts";
import { type CommonOptions, withOutput, withTrust } from "../lib/context.ts";
import { say, sayJson, sayTable } from "../lib/output.ts";
import { newestTrust } from "../members/change.ts";

interface ClockOptions extends CommonOptions {
  readonly report?: string;
}

/** `smalti clock`: compares the clocks of the writers and of this machine. */
export function clockCommand(program: Command): void {
  withOutput(
    withTrust(
      program
        .command("clock")
        .description("compare the clocks of the writers and of this machine; sets none"),
    ),
  )
    .option(
      "--report <file>",
      "save the signed answers (RFC 10049): they prove which clocks disagree",
    )
    .action(clock);
}

async function clock(options: ClockOptions): Promise<void> {
  const trust = await newestTrust(options);
  const reading = await readClocks(trust);
  const { agreed, clocks, responses } = reading;
  if (options.report !== undefined)
    await writeFile(options.report, `${JSON.stringify({ responses }, undefined, 2)}\n`);
  const spreadMs = spreadOf(clocks.filter((one) => !isWrong(one, reading)));
  if (options.output === "json") sayJson({ agreed: agreed ?? null, spreadMs, clocks });
  else tell(reading, spreadMs);
  if (agreed === undefined)
    throw new CodedError(
      "NO_QUORUM",
      "too few writers tell the same time, so nobody can say what time it is",
    );
}

function tell(reading: ClockReading, spreadMs: number): void {
  const { agreed, clocks } = reading;
  sayTable(
    ["clock", "ahead of this machine", ""],
    clocks.map((one) => [
      one.name,
      one.offset === undefined ? "no answer" : offsetText(one.offset),
      one.offset === undefined ? (one.problem ?? "") : isWrong(one, reading) ? pc.red("wrong") : "",
    ]),
  );
  if (agreed === undefined) return;
  say(`precision: the clocks that agree are within ${secondsText(spreadMs)} of one another`);
  const isRight = agreed.fromMs <= 0 && agreed.toMs >= 0;
  const aheadMs = (agreed.fromMs + agreed.toMs) / 2;
  const by = `this machine is ${secondsText(Math.abs(aheadMs))} ${aheadMs > 0 ? "behind" : "ahead"}; set its clock`;
  const withinMs = (agreed.toMs - agreed.fromMs) / 2;
  say(
    `accuracy: ${isRight ? `this machine is right within ${secondsText(withinMs)}` : pc.red(by)}`,
  );
}

/** Whether a clock contradicts what the others agree on. */
function isWrong({ offset }: HostClock, { agreed }: ClockReading): boolean {
  if (offset === undefined || agreed === undefined) return false;
  return offset.toMs < agreed.fromMs || offset.fromMs > agreed.toMs;
}

function spreadOf(clocks: readonly HostClock[]): number {
  const middles = clocks.flatMap(({ offset }) => (offset === undefined ? [] : [middleOf(offset)]));
  return middles.length === 0 ? 0 : Math.max(...middles) - Math.min(...middles);
}

const middleOf = ({ fromMs, toMs }: TimeInterval): number => (fromMs + toMs) / 2;
const secondsText = (ms: number): string => `${(ms / 1000).toFixed(3)} s`;

function offsetText(offset: TimeInterval): string {
  const middle = middleOf(offset);
  const within = (offset.toMs - offset.fromMs) / 2;
  return `${middle < 0 ? "−" : "+"}${secondsText(Math.abs(middle))} ± ${secondsText(within)}`;
}
