import assert from "node:assert/strict";
import { readdir } from "node:fs/promises";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { loadBlockKeys } from "../../src/app/host/committee/index.ts";
import type { EpochReport } from "../../src/app/shared/api/index.ts";
import { lineageOf, type Network } from "../../src/core/committee/index.ts";
import { until } from "../support/until.ts";
import { isShareLie, type Model } from "./model.ts";
import { mayHaveErased, wasTakenDown } from "./notices.ts";
import { mustWait } from "./rights.ts";
import type { WalkHost, World } from "./world.ts";

/** Checks of a network that is left alone, with all its honest hosts up. */

/** Time within which a network must settle, and for which it must then order nothing, milliseconds. */
const [settleMs, idleMs] = [60_000, 8000];

/** Retries an assertion until it holds, and throws its last failure if it does not in time. */
export async function eventually(assertion: () => Promise<void>): Promise<void> {
  let failure: unknown;
  const holds = (): Promise<boolean> =>
    assertion().then(
      () => true,
      async (error: unknown) => {
        failure = error;
        await sleep(1000);
        return false;
      },
    );
  await until(holds, settleMs, "the network has settled").catch(() => {
    throw failure;
  });
}

export async function getJson<T>(url: string | undefined, path: string): Promise<T> {
  return (await (await fetch(`${url}/.smalti/${path}`)).json()) as T;
}

const releaseProblem = (id: string): string => `the release of embargo ${id.slice(0, 16)}`;

/** The beginnings of the problems that `smalti check` must report. */
function expectedProblems({ hasKey, holdsKey, stuck }: Model): readonly string[] {
  return [...(hasKey && !holdsKey ? ["key joint is lost"] : []), ...[...stuck].map(releaseProblem)];
}

/** The beginnings of the problems that it may report or not. */
function possibleProblems({ model, observer }: World): readonly string[] {
  const delayed = [...model.embargoes].filter(
    ([id, release]) => model.delayed.has(id) || (model.stuck.has(id) && mustWait(model, release)),
  );
  const { former } = model;
  const offenders = [
    ...(observer?.isLiarExposed === true ? model.liars : []),
    ...(former === undefined ? [] : [former.network.writers[former.index - 1]?.name]),
  ];
  // A faulty writer can order an update without its content.
  const mayLackContent = model.offers.filter(
    ({ tree, files }) =>
      model.liars.size > 0 || [...files.values()].some((text) => wasTakenDown(model, tree, text)),
  );
  // `assertIntact` checks that they have lost nothing else.
  const mayHaveLost = mayHaveErased(model) ? model.writers : [];
  return [
    ...mayHaveLost.map((name) => `${name} has lost content`),
    ...mayLackContent.map(({ tree }) => `an update of ${tree} needs content`),
    ...delayed.map(([id]) => releaseProblem(id)),
    ...[...model.embargoes]
      .filter(([, release]) => mustWait(model, release))
      .map(([id, { tree }]) => `embargo ${id.slice(0, 16)} of ${tree} cannot appear`),
    ...offenders.map((name) => `${name} signed a false message about its share`),
  ];
}

/** Whether a problem names a file that is taken down, in a tree for which such content was offered. */
function mayBeWithheld(model: Model, problem: string): boolean {
  const [, named] = /is stuck: "([^/"]+)\/.*" is taken down$/.exec(problem) ?? [];
  return [...model.offers, ...model.embargoes.values()].some(
    ({ tree, files }) =>
      tree === named && [...files.values()].some((text) => wasTakenDown(model, tree, text)),
  );
}

/** Some steps publish a `Release` or an `InRelease` of one line, which apt would refuse. */
const stubIndex = /^apt refuses [^/]+\/((twice|dated)\/)?Release: /;

/** `smalti check` reports the problems of the model and no others, and succeeds exactly if there are none. */
export function assertVerdict(world: World): Promise<void> {
  const to = ["--genesis", world.net.genesisFile, "--from", ...world.writers];
  world.typed.push("smalti check");
  return eventually(async () => {
    const home = join(world.directory, "nobody");
    const { code, stdout, stderr } = await world.ground.run(["check", ...to], { home });
    const possible = possibleProblems(world);
    const mayBeExposed =
      world.observer?.liar?.hasComplained === true || world.model.hasFormerComplained === true;
    const isCertain = (text: string): boolean =>
      !possible.some((one) => text.startsWith(one)) &&
      !mayBeWithheld(world.model, text) &&
      !stubIndex.test(text) &&
      !(mayBeExposed && text.includes("may be exposed: a complaint"));
    const expected = expectedProblems(world.model).filter(isCertain);
    const problems = [...stdout.matchAll(/^problem: (.*)/gm)].map(([, text = ""]) => text);
    const found = problems
      .filter(isCertain)
      .map((text) => expected.find((beginning) => text.startsWith(beginning)) ?? text);
    assert.deepEqual(new Set(found), new Set(expected), `smalti check: ${stdout}${stderr}`);
    assert.equal(code === 0, problems.length === 0, `smalti check: ${stdout}${stderr}`);
  });
}

/** What a host keeps of earlier epochs: the number of their block keys, and of saved shares. */
export async function leftovers(
  { home }: WalkHost,
  network: Network,
): Promise<{ readonly blockKeys: number; readonly shares: number }> {
  const directory = join(home, "config", "keys");
  const names = ({ writers }: Network, key: string): boolean =>
    writers.some(({ blockKey }) => blockKey === key);
  // A writer that leaves keeps the keys that it prepared for the next epoch. Nothing was ever encrypted to them.
  const isOld = (key: string): boolean =>
    !names(network, key) && lineageOf(network).some((epoch) => names(epoch, key));
  const blockKeys = [...(await loadBlockKeys(directory)).keys()].filter(isOld).length;
  const shares = (await readdir(directory)).filter((name) => name.endsWith(".share")).length;
  return { blockKeys, shares };
}

/** Whether all present writers have confirmed their shares of all keys, or are convicted. */
export async function areSharesConfirmed({ honest, model, observer }: World): Promise<boolean> {
  type Row = { readonly unconfirmed?: readonly string[]; readonly waitsFor?: unknown };
  const { keys } = await getJson<{ keys: readonly Row[] }>(honest[0], "v1/joint-keys");
  const isExcused = (name: string): boolean =>
    model.protocol >= 2 && observer?.isLiarConvicted === true && model.liars.has(name);
  return keys.every(({ unconfirmed = [], waitsFor }) => !waitsFor && unconfirmed.every(isExcused));
}

/** The previous epoch is closed, and no honest host that was ever a writer can decrypt a share of an earlier one. */
export function assertEpochsClosed(world: World): Promise<void> {
  const { model, hosts, net } = world;
  const readers = net.hosts.slice(net.trust.network.writers.length);
  const honest = hosts.filter(({ name, isRunning }) => isRunning && !model.liars.has(name));
  const everWriters = honest.filter((host) => !readers.includes(host));
  return eventually(async () => {
    if (model.epoch === 0) return;
    const report = await getJson<EpochReport>(world.honest[0], "epoch.json");
    const network = await world.newestNetwork();
    const { n, f, c } = report.configuration.faults;
    assert.ok(report.erased.length >= n - f - c, `epoch ${model.epoch - 1} is closed`);
    const isConfirmed = await areSharesConfirmed(world);
    const isLiarOut = !model.writers.some((name) => model.liars.has(name));
    if (isLiarOut && model.protocol >= 2 && model.holdsKey)
      assert.ok(isConfirmed, "all writers confirm their shares");
    for (const host of everWriters) {
      const { blockKeys, shares } = await leftovers(host, network);
      assert.equal(blockKeys, 0, `${host.name} has erased its old block keys`);
      if (isConfirmed) assert.equal(shares, 0, `${host.name} has erased its saved shares`);
    }
  });
}

/** There comes a while in which honest hosts submit nothing, and the log does not grow unless a faulty host makes it. */
export function assertIdle({ observer, model }: World): Promise<void> {
  const isHostFaulty =
    !isShareLie(model.lie) && model.writers.some((name) => model.liars.has(name));
  const activity = (): object => ({
    logSize: isHostFaulty ? undefined : observer?.replica?.state.log.size,
    submitted: observer?.submitted,
  });
  return eventually(async () => {
    if (observer === undefined) return;
    const before = activity();
    await sleep(idleMs);
    assert.deepEqual(activity(), before, "an idle network orders nothing");
  });
}
