/**
 * The console: a browser page that queries all hosts of a network and verifies their responses itself.
 *
 * This file is the entry point and the refresh loop. Read `hosts.ts` next: it builds the `NetworkView` (`view.ts`).
 * Each section of `page.html` has one file: `agreement.ts` (its text is in `summary.ts`), `file-check.ts`, and
 * `order.ts` (`votes.ts` recounts the votes, `drawing.ts` draws the DAG). `scripts/console.mjs` bundles everything into
 * one HTML file.
 */

import { formatLink } from "../../app/shared/genesis/index.ts";
import type { Trust } from "../../core/proof/index.ts";
import { showAgreement, showUnknown } from "./agreement.ts";
import { find, setText } from "./dom.ts";
import { startFileCheck } from "./file-check.ts";
import { HostLists } from "./host-lists.ts";
import { HostWatcher } from "./host-watcher.ts";
import { probeNetwork } from "./hosts.ts";
import { loadNetwork } from "./network.ts";
import { showOrder, startOrder } from "./order.ts";
import { hostOfPage } from "./paths.ts";
import type { NetworkView } from "./view.ts";

/** Minimum and maximum interval between two refreshes while the page is visible, milliseconds. */
const refreshMinMs = 1000;
const refreshMaxMs = 30_000;
const lists = new HostLists();
const watch = new HostWatcher();

/** The seed hosts: those after `#from=` in the address, or else the host that served this page. */
function seedHosts(): readonly string[] {
  const [, from = ""] = /^#from=(.+)$/.exec(decodeURIComponent(location.hash)) ?? [];
  const named = from.split(",").filter((url) => /^https?:\/\//.test(url));
  return named.length > 0 || !location.protocol.startsWith("http") ? named : [hostOfPage(location)];
}

let view: NetworkView | undefined;
let trust: Trust | undefined;

/** Points the page's links to a host that responds, even if the page was loaded from elsewhere. */
function pointLinks({ hosts, trust: { network } }: NetworkView): void {
  const isServedByHost = hosts.some(({ url }) => url === hostOfPage(location));
  const base = isServedByHost
    ? hostOfPage(location)
    : hosts.find(({ state }) => state === "right")?.url;
  if (base === undefined) return;
  setText(
    find("#link kbd"),
    `smalti ls '${formatLink({ mirror: base, identity: network.group })}'`,
  );
  find("#link").hidden = false;
  for (const link of document.querySelectorAll<HTMLAnchorElement>("a[data-at]"))
    link.href = `${base}${link.dataset["at"]}`;
}

function show(next: NetworkView): void {
  view = next;
  pointLinks(next);
  showAgreement(next);
  const { group, genesis } = next.trust.network;
  setText(find("#name"), genesis.name);
  setText(find("#network"), `${group.slice(0, 8)}…`);
  setText(find("#genesis"), group.match(/.{16}/g)?.join(" ") ?? group);
  const responded = next.hosts.filter(({ state }) => state !== "silent" && state !== "open").length;
  const time = new Date().toISOString().slice(11, 19);
  setText(find("#from"), `${responded} of ${next.hosts.length} hosts responded at ${time} UTC`);
}

async function refresh(): Promise<void> {
  const seeds = seedHosts();
  if (seeds.length === 0) {
    setText(find("#agree .answer"), "Which network should this page check?");
    setText(
      find("#agree .text"),
      "Append the address of any host of your network to the URL: #from=http://HOST",
    );
    return;
  }
  try {
    trust ??= await loadNetwork(seeds);
  } catch {
    return showUnknown(`No response from ${seeds.join(" or ")}.`);
  }
  // After the first load, tiles change only once all hosts have been queried again.
  const isFirst = view === undefined;
  const result = await probeNetwork(trust, seeds, (partial) => isFirst && show(partial), lists);
  trust = result.trust;
  show(result);
  watch.follow(result.hosts, result.newest?.height ?? 0);
  await showOrder(result);
}

async function run(): Promise<never> {
  for (;;) {
    await refresh().catch((error: unknown) => showUnknown(String(error)));
    // Several hosts often announce the same change, and a faulty one could announce changes all the time.
    await new Promise((done) => setTimeout(done, refreshMinMs));
    await watch.next(refreshMaxMs);
    if (!document.hidden) continue;
    watch.follow([], 0);
    await new Promise((done) =>
      document.addEventListener("visibilitychange", done, { once: true }),
    );
  }
}

startFileCheck(() => view);
startOrder();
addEventListener("hashchange", () => {
  if (location.hash.startsWith("#from=")) location.reload();
});
void run();
