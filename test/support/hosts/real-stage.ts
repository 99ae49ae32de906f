import { appendFile, mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { type Letter, letters, type Situation, type SituationDriver } from "../../../sim/index.ts";
import { homeOf } from "../../../src/app/host/config/index.ts";
import { createTestnet } from "../../../src/app/host/setup/index.ts";
import type { OpinionsReport } from "../../../src/app/shared/api/index.ts";
import { LinkProxies } from "./link-proxies.ts";
import { appendVia } from "./load.ts";
import { type HostProcess, Net, until } from "./net.ts";

const nameOf = (letter: Letter): string => `w${letters.indexOf(letter)}`;

/** Time-outs of the simulated world. */
const opinionConfig = `
[opinion]
detector = "fixed"
suspect_after_ms = 300
dead_after_ms = 60000
probe_every_ms = 200
`;

/** The six situations with real processes, whose links go through proxies that can hold them. */
export class RealStage implements SituationDriver {
  readonly net: Net;
  readonly #proxies: LinkProxies;
  readonly #work: Promise<unknown>[] = [];

  private constructor(net: Net, proxies: LinkProxies) {
    this.net = net;
    this.#proxies = proxies;
  }

  static async open(situation: Situation): Promise<RealStage> {
    const directory = await mkdtemp(join(tmpdir(), "smalti-stage-"));
    const { equivocator } = situation;
    const testnet = await createTestnet({
      directory,
      writers: 4,
      readers: 0,
      liars: new Map(equivocator === undefined ? [] : [[nameOf(equivocator), "equivocate"]]),
    });
    for (const { home } of testnet.hosts) await appendFile(homeOf(home).configFile, opinionConfig);
    const proxies = await LinkProxies.between(testnet);
    const net = new Net(testnet, directory);
    const stage = new RealStage(net, proxies);
    try {
      await Promise.all(net.writers.map((writer) => writer.start()));
      for (const letter of letters) {
        const hasMetAll = async (): Promise<boolean> =>
          (await stage.report(letter)).own.length === letters.length - 1;
        await until(hasMetAll, 60_000, `${letter} has met the others`);
      }
    } catch (error) {
      await stage.close();
      throw error;
    }
    return stage;
  }

  host(letter: Letter): HostProcess {
    return this.net.host(nameOf(letter));
  }

  append(host: Letter, text: string): void {
    this.#work.push(appendVia(this.host(host), text).catch(() => undefined));
  }

  hold(from: Letter, to: Letter): void {
    this.#proxies.hold(nameOf(from), nameOf(to));
  }

  release(from: Letter, to: Letter): void {
    this.#proxies.release(nameOf(from), nameOf(to));
  }

  decide(host: Letter, about: Letter, opinion: "suspected" | "dead"): void {
    const url = `${this.host(host).host.admin}/opinion`;
    const body = JSON.stringify({ about: nameOf(about), opinion });
    const headers = { "content-type": "application/json" };
    this.#work.push(fetch(url, { method: "POST", headers, body }));
  }

  fail(host: Letter): void {
    this.#work.push(this.host(host).end("SIGKILL"));
  }

  async report(host: Letter): Promise<OpinionsReport> {
    const response = await fetch(`${this.host(host).http}/.smalti/opinions.json`);
    return (await response.json()) as OpinionsReport;
  }

  /** Performs the steps in order. The timeline pauses until each expected opinion is seen, however busy the machine is. */
  async play({ steps, expectedOpinions }: Situation): Promise<void> {
    const events = [
      ...expectedOpinions.map((one) => ({ atMs: one.atMs, act: () => this.#untilSeen(one) })),
      ...steps,
    ].sort((a, b) => a.atMs - b.atMs);
    let nowMs = 0;
    for (const { atMs, act } of events) {
      await sleep(atMs - nowMs);
      nowMs = atMs;
      await act(this);
    }
    await Promise.all(this.#work);
  }

  #untilSeen({ host, about, opinions }: Situation["expectedOpinions"][number]): Promise<void> {
    // A held link is closed in the end. That would cause a suspicion even if lateness did not.
    const isRightReason = (code: string): boolean =>
      !this.host(about).isRunning || code !== "no-link";
    const isSeen = async (): Promise<boolean> =>
      (await this.report(host)).own.some(
        (one) =>
          one.about === nameOf(about) && opinions.includes(one.opinion) && isRightReason(one.code),
      );
    return until(isSeen, 30_000, `${host} holds ${about} ${opinions.join(" or ")}`);
  }

  async close(): Promise<void> {
    await this.net.stop();
    await this.#proxies.close();
    await rm(this.net.directory, { recursive: true, force: true });
  }
}
