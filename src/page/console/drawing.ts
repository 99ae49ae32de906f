import type { Author } from "../../core/base/index.ts";
import type { Decision, Vertex } from "../../core/dag/index.ts";
import { svgElement } from "./dom.ts";
import type { Votes } from "./votes.ts";

interface Point {
  readonly x: number;
  readonly y: number;
}
interface Slot {
  readonly round: number;
  readonly author: number;
}

/** Width of a round in the band of all rounds. */
const roundWidth = (svg: Element, { rounds }: Votes): number =>
  svg.clientWidth / Math.max(16, rounds.length);

/** Draws a writer's slot in a round: a whole tile, or a broken one if it signed two blocks (equivocation). */
function drawSlot(slot: Slot, votes: Votes, { x, y, size }: Point & { size: number }): Element[] {
  const blocks = votes.graph.atSlot(slot.round, slot.author as Author);
  const half = size / 2;
  if (blocks.length === 0) return [];
  if (blocks.length > 1) {
    const leg = size * 0.88;
    return [1, -1].map((sign) =>
      svgElement("path", {
        class: "lie",
        d: `M${x - sign * half} ${y - sign * half}h${sign * leg}l${-sign * leg} ${sign * leg}z`,
      }),
    );
  }
  const decision = votes.decisions.find(
    (candidate) => candidate.slot.round === slot.round && candidate.slot.author === slot.author,
  );
  const className = decision === undefined ? "yet" : decision.kind === "commit" ? "yes" : "no";
  const inset = className === "no" ? 0.75 : 0;
  const side = Math.max(1, size - 2 * inset);
  const left = x - half + inset;
  const top = y - half + inset;
  return [svgElement("rect", { class: className, x: left, y: top, width: side, height: side })];
}

/** Draws the newest rounds as a band. */
export function drawOverview(svg: SVGElement, votes: Votes, selected: Decision): void {
  const width = roundWidth(svg, votes);
  const size = width - Math.max(1, width / 12);
  const { n } = votes.setting.rule;
  const [first = 1] = votes.rounds;
  const position = ({ round, author }: Slot): Point => ({
    x: (round - first + 0.5) * width,
    y: labelsHeight + (author + 0.5) * width,
  });
  const tiles = votes.rounds.flatMap((round) =>
    Array.from({ length: n }, (_, author) =>
      drawSlot({ round, author }, votes, { ...position({ round, author }), size }),
    ).flat(),
  );
  const { x, y } = position(selected.slot);
  const side = size + 2;
  const ring = { class: "ring", x: x - side / 2, y: y - side / 2, width: side, height: side };
  svg.setAttribute("height", String(labelsHeight + n * width + 2));
  svg.replaceChildren(
    ...drawLabels(votes, position),
    ...tiles,
    ...(selected.slot.round < first ? [] : [svgElement("rect", ring)]),
  );
}

/** Height of the label row above the band, and minimum distance between two labels. */
const labelsHeight = 18;
const labelSpacing = 64;

/** Labels the rounds in which heights were published. */
function drawLabels(
  { commits, states, rounds }: Votes,
  position: (slot: Slot) => Point,
): Element[] {
  let last = -labelSpacing;
  return [...commits.values()].flatMap(({ index, leader }) => {
    const [height] = states.get(index)?.split(",") ?? [];
    const { x } = position({ round: leader.round, author: 0 });
    if (height === undefined || leader.round < (rounds[0] ?? 0) || x < last + labelSpacing)
      return [];
    last = x;
    return [svgElement("text", { x, y: 12, "text-anchor": "middle" }, `height ${height}`)];
  });
}

/** The slot under a click on the band. */
export function slotAt(event: MouseEvent, votes: Votes): Slot {
  const svg = event.currentTarget as Element;
  const box = svg.getBoundingClientRect();
  const width = roundWidth(svg, votes);
  return {
    round: (votes.rounds[0] ?? 1) + Math.floor((event.clientX - box.left) / width),
    author: Math.floor((event.clientY - box.top - labelsHeight) / width),
  };
}

/** Draws a decision and the rounds after it, with the votes that decided. */
export function drawDetail(
  svg: SVGElement,
  options: {
    readonly votes: Votes;
    readonly selected: Decision;
    readonly names: readonly string[];
    readonly title: string;
  },
): void {
  const { votes, selected, names, title } = options;
  const left = 40;
  const top = 40;
  const height = 44;
  const size = 24;
  const columns = Math.max(3, Math.min(6, Math.floor((svg.clientWidth - left) / 84)));
  const width = (svg.clientWidth - left) / columns;
  const first = Math.max(votes.rounds[0] ?? 1, selected.slot.round - 1);
  const position = ({ round, author }: Slot): Point => ({
    x: left + (round - first + 0.5) * width,
    y: top + author * height,
  });
  const rounds = Array.from({ length: columns }, (_, i) => first + i);
  const lines = rounds.slice(1).flatMap((round) => edgesOfRound(round, votes, selected));
  const edges = lines
    .sort((a, b) => a.rank - b.rank)
    .map(({ from, to, rank }) => {
      const a = position(from);
      const b = position(to);
      const kind = ["ref", "seen", "vote"][rank] ?? "ref";
      return svgElement("line", { class: kind, x1: a.x, y1: a.y, x2: b.x, y2: b.y });
    });
  const labels = names.map((name, author) =>
    svgElement(
      "text",
      { x: 0, y: top + author * height + 4, class: author === selected.slot.author ? "now" : "" },
      name,
    ),
  );
  const roundLabels = rounds.map((round, i) =>
    svgElement(
      "text",
      {
        x: position({ round, author: 0 }).x,
        y: 13,
        "text-anchor": "middle",
        class: round === selected.slot.round ? "now" : "",
      },
      i === 0 ? `round ${round}` : String(round),
    ),
  );
  const tiles = rounds.flatMap((round) =>
    names.flatMap((_, author) =>
      drawSlot({ round, author }, votes, { ...position({ round, author }), size }),
    ),
  );
  const { x, y } = position(selected.slot);
  const ring = svgElement("rect", { class: "ring", x: x - 17, y: y - 17, width: 34, height: 34 });
  svg.setAttribute("height", String(top + names.length * height));
  svg.setAttribute("aria-label", title);
  svg.replaceChildren(...edges, ...labels, ...roundLabels, ...tiles, ring);
}

interface Edge {
  readonly from: Slot;
  readonly to: Slot;
  /** 2: a vote for the selected block; 1: a block that builds on such a vote; 0: any other reference. */
  readonly rank: number;
}

function edgesOfRound(round: number, { graph }: Votes, selected: Decision): readonly Edge[] {
  const isSelected = ({ ref }: Vertex): boolean =>
    ref.round === selected.slot.round && ref.author === selected.slot.author;
  const subjects = graph.atSlot(selected.slot.round, selected.slot.author);
  const isVote = (block: Vertex): boolean => subjects.some(({ key }) => block.votes.has(key));
  return graph.atRound(round).flatMap((block) =>
    graph
      .atRound(round - 1)
      .filter(({ key }) => block.votes.has(key))
      .map((parent) => ({
        from: block.ref,
        to: parent.ref,
        rank: isSelected(parent) ? 2 : round === selected.slot.round + 2 && isVote(parent) ? 1 : 0,
      })),
  );
}
