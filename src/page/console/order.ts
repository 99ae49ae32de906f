import type { Decision, Vertex } from "../../core/dag/index.ts";
import { type Batches, loadBatches } from "./batches.ts";
import { el, find, setText, tile } from "./dom.ts";
import { drawDetail, drawOverview, slotAt } from "./drawing.ts";
import { signedStates } from "./signed-states.ts";
import { countText, joinNames } from "./summary.ts";
import type { NetworkView } from "./view.ts";
import { loadVotes, type Votes } from "./votes.ts";

/** The number of hosts that are asked for commits, until one returns certified ones. */
const sourcesMax = 3;

/** The number of PBFT's batches that are listed. */
const batchesShown = 5;

let votes: Votes | undefined;
let names: readonly string[] = [];

/** Explains how the order was decided, and lets the user step through the decisions. */
export async function showOrder(view: NetworkView): Promise<void> {
  const { network } = view.trust;
  names = network.writers.map(({ name }) => name);
  const upToDate = view.hosts.filter(({ state }) => state === "right");
  // Writers also return the newest blocks, which no commit has ordered yet.
  const sources = [...upToDate.filter(({ isWriter }) => isWriter), ...upToDate].slice(
    0,
    sourcesMax,
  );
  let loaded: Votes | undefined;
  for (const { url } of sources) loaded ??= await loadVotes(url, view.trust).catch(() => undefined);
  if (sources.length === 0) return;
  if (loaded === undefined)
    return showWithoutDag(
      view,
      sources.map(({ url }) => url),
    );
  const isFirst = votes === undefined;
  const previous = votes?.decisions[Number(slider().value)];
  votes = loaded;
  showRecount(loaded);
  setText(
    find("#order .text"),
    "In each round, every writer signs a block that refers to blocks of the previous round. Each reference is a vote. From the votes alone, every host computes the same order.",
  );
  find("#votes").hidden = false;
  slider().max = String(Math.max(0, loaded.decisions.length - 1));
  const previousIndex = loaded.decisions.findIndex(
    ({ slot }) => slot.round === previous?.slot.round && slot.author === previous.slot.author,
  );
  show(
    isFirst || previousIndex < 0
      ? Math.max(0, loaded.decisions.length - 4 * names.length)
      : previousIndex,
  );
}

const slider = (): HTMLInputElement => find<HTMLInputElement>("#votes input");

function showRecount({ decided, different }: Pick<Votes, "decided" | "different">): void {
  setText(
    find("#order .answer"),
    decided === 0
      ? "By votes. There are too few to recount yet."
      : different === 0
        ? `By votes. This page recounted them: all ${countText(decided, "commit")} match.`
        : `This page recounted the votes: ${different} of ${countText(decided, "commit")} differ.`,
  );
}

async function showWithoutDag(view: NetworkView, urls: readonly string[]): Promise<void> {
  find("#votes").hidden = true;
  let loaded: Batches | undefined;
  for (const url of urls) loaded ??= await loadBatches(url, view.trust).catch(() => undefined);
  if (loaded === undefined) return explainWithoutVotes(view, urls[0] ?? "");
  const { batches, different } = loaded;
  showRecount({ decided: batches.length, different });
  setText(
    find("#order .text"),
    `The writers take turns to propose the next commit. It is decided once ${view.trust.network.quorum} of them have voted for it twice. If a writer fails to propose, the next one takes over.`,
  );
  const rows = batches.slice(-batchesShown).reverse().map(describeBatch);
  find("#states").replaceChildren(
    ...rows.map((text) => el("li", {}, tile("right"), el("div", {}, text))),
  );
}

function describeBatch({ header, certificate }: Batches["batches"][number]): string {
  const voters = certificate.signatures.map(({ author }) => author).sort((a, b) => a - b);
  const failed = header.round === 0 ? "" : ` after ${countText(header.round, "failed round")}`;
  return `Commit ${header.index}: proposed by ${names[header.proposer]}${failed}, and voted for by ${joinNames(voters.map((author) => names[author] ?? ""))}.`;
}

/** An algorithm with a primary has no DAG votes to show, so this lists the signers instead. */
async function explainWithoutVotes({ trust }: NetworkView, url: string): Promise<void> {
  const { name } = trust.network.consensus.configured.algorithm;
  const isDag = name === "dag";
  setText(
    find("#order .answer"),
    isDag ? "No votes yet." : `By a primary, and ${trust.network.quorum} signatures.`,
  );
  setText(
    find("#order .text"),
    isDag
      ? "The votes appear here once something is ordered."
      : "One writer, the primary, proposes the next batch. The batch is committed once a quorum of writers has signed it. The writers replace a primary that is slow or unfair.",
  );
  const signed = isDag ? [] : await signedStates(url, trust).catch(() => []);
  find("#states").replaceChildren(
    ...signed.map(({ height, tree, signers }) =>
      el(
        "li",
        {},
        tile("right"),
        el("div", {}, `Height ${height}, ${tree}: signed by ${joinNames(signers)}.`),
      ),
    ),
  );
}

function show(index: number): void {
  const decision = votes?.decisions[index];
  if (votes === undefined || decision === undefined) return;
  slider().value = String(index);
  const title = decisionTitle(decision, votes);
  slider().setAttribute("aria-valuetext", title);
  setText(find("#decision .title"), title);
  setText(find("#decision .effect"), describeEffect(decision, votes));
  find("#decision .rule").replaceChildren(...renderRule(decision, votes));
  find<HTMLButtonElement>("#back").disabled = index === 0;
  find<HTMLButtonElement>("#next").disabled = index === votes.decisions.length - 1;
  drawOverview(find<SVGElement>("#all"), votes, decision);
  find("#goto").replaceChildren(...jumpButtons(votes));
  drawDetail(find<SVGElement>("#near"), { votes, selected: decision, names, title });
}

const nameOf = ({ slot }: Decision): string => names[slot.author] ?? String(slot.author);

function blocksIn({ slot }: Decision, { graph }: Votes): readonly Vertex[] {
  return graph.atSlot(slot.round, slot.author);
}

function decisionTitle(decision: Decision, loaded: Votes): string {
  const name = nameOf(decision);
  const { round } = decision.slot;
  if (decision.kind === "commit") {
    const index = loaded.commits.get(decision.block.key)?.index;
    return `${name}’s block of round ${round} is commit ${index ?? "?"}.`;
  }
  const count = blocksIn(decision, loaded).length;
  if (count > 1) return `${name} signed two blocks in round ${round}.`;
  return count === 1
    ? `${name}’s block of round ${round} is skipped.`
    : `${name} has no block in round ${round}.`;
}

function describeEffect(decision: Decision, loaded: Votes): string {
  if (decision.kind === "commit") {
    const { index = 0, blocks = [] } = loaded.commits.get(decision.block.key) ?? {};
    const first = blocks.slice(0, 8).map(({ author, round }) => `${names[author]}·${round}`);
    const more = blocks.length > first.length ? " …" : "";
    const state = loaded.states.get(index);
    const published =
      state === undefined ? "" : ` According to one host, it published height ${state}.`;
    return `It orders ${countText(blocks.length, "block")}: ${first.join(", ")}${more}.${published} Order: … ${nearbyCommits(index, loaded)} …`;
  }
  return blocksIn(decision, loaded).length === 0
    ? "The other writers continue without it."
    : "It is not lost: a later commit orders it, at the same position on every host.";
}

/** The commits around one, by their leaders. */
function nearbyCommits(index: number, { commits }: Votes): string {
  const near = [...commits.values()].filter((candidate) => Math.abs(candidate.index - index) <= 2);
  return near
    .map(
      ({ index: commitIndex, leader }) => `${commitIndex} ${names[leader.author]}·${leader.round}`,
    )
    .join(", ");
}

/** Buttons that jump to notable decisions. */
function jumpButtons(loaded: Votes): readonly (Node | string)[] {
  const { decisions, commits, states } = loaded;
  const targets: readonly (readonly [string, number])[] = [
    ["two blocks", decisions.findIndex((candidate) => blocksIn(candidate, loaded).length > 1)],
    ["a skipped block", decisions.findLastIndex(({ kind }) => kind === "skip")],
    [
      "the newest height",
      decisions.findLastIndex(
        (candidate) =>
          candidate.kind === "commit" && states.has(commits.get(candidate.block.key)?.index ?? 0),
      ),
    ],
  ];
  const links = targets.flatMap(([text, index]) => {
    if (index < 0) return [];
    const link = el("button", { type: "button", class: "link" }, text);
    link.addEventListener("click", () => show(index));
    return [link];
  });
  return links.length === 0 ? [] : ["Go to: ", ...links.flatMap((link) => [link, " "])];
}

/** The decision rule in three lines. The line that applied is highlighted. */
function renderRule(decision: Decision, { setting }: Votes): readonly HTMLElement[] {
  const { certificateQuorum, commitQuorum, fastQuorum, skipQuorum } = setting.rule;
  const commit =
    certificateQuorum === undefined
      ? `Commit if ${fastQuorum} writers vote for it in the next round.`
      : `Commit if ${commitQuorum} blocks two rounds later each build on ${certificateQuorum} votes for it.`;
  const isDirect =
    (decision.kind === "commit" || decision.kind === "skip") && decision.by === "direct";
  const lines: readonly (readonly [text: string, isIt: boolean])[] = [
    [commit, decision.kind === "commit" && isDirect],
    [`Skip if ${skipQuorum} writers do not vote for it.`, decision.kind === "skip" && isDirect],
    [
      "Otherwise, the next committed leader decides, based on the blocks that it builds on.",
      !isDirect,
    ],
  ];
  return lines.map(([text, applies]) => el("li", applies ? { "aria-current": "true" } : {}, text));
}

/** Attaches the event handlers of the slider, the buttons and the band. */
export function startOrder(): void {
  slider().addEventListener("input", () => show(Number(slider().value)));
  find("#back").addEventListener("click", () => show(Number(slider().value) - 1));
  find("#next").addEventListener("click", () => show(Number(slider().value) + 1));
  addEventListener("resize", () => show(Number(slider().value)));
  find<SVGElement>("#all").addEventListener("click", (event) => {
    const slot = votes && slotAt(event, votes);
    const index = votes?.decisions.findIndex(
      (candidate) => candidate.slot.round === slot?.round && candidate.slot.author === slot.author,
    );
    if (index !== undefined && index >= 0) show(index);
  });
}
