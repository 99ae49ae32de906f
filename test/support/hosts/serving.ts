import assert from "node:assert/strict";
import { type ChildProcess, spawn } from "node:child_process";
import { endChild, endsWithUs } from "../children.ts";
import { main } from "../cli.ts";
import { until } from "../until.ts";

/** Flags that keep a new host off the usual ports. */
export const anyPorts: readonly string[] = ["--listen", "--net", "--admin"].flatMap((flag) => [
  flag,
  "127.0.0.1:0",
]);

/** A running `smalti serve`. */
export class Serving {
  readonly #child: ChildProcess;
  /** Standard output and standard error. */
  output = "";

  /** `directory` is both the working directory and the user's home. */
  constructor(directory: string, args: readonly string[], settings: NodeJS.ProcessEnv = {}) {
    const env = { PATH: process.env["PATH"], HOME: directory, NO_COLOR: "1", ...settings };
    this.#child = endsWithUs(
      spawn(process.execPath, [main, "serve", ...args], { cwd: directory, env }),
    );
    for (const stream of [this.#child.stdout, this.#child.stderr])
      stream?.on("data", (text) => {
        this.output += text;
      });
  }

  /** Waits for some output, and returns the pattern's first group. */
  async printed(pattern: RegExp): Promise<string> {
    const isOver = (): boolean => pattern.test(this.output) || this.#child.exitCode !== null;
    await until(isOver, 60_000, () => `${pattern} is in ${this.output}`);
    assert.match(this.output, pattern);
    return pattern.exec(this.output)?.[1] ?? "";
  }

  /** Waits until the directory is served, and returns the download link. */
  link(): Promise<string> {
    return this.printed(/^serving .*\n.*smalti get '(.+)'/m);
  }

  /** Returns the exit code. */
  async stop(): Promise<number | null> {
    await endChild(this.#child, "SIGTERM");
    return this.#child.exitCode;
  }
}
