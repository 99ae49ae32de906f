import type { HealthFinding } from "../../app/shared/health/index.ts";
import { findingLabel, healthVerdict } from "../../app/shared/health/index.ts";
import { el, find, setText, tile } from "./dom.ts";
import { summarise } from "./summary.ts";
import type { HostState, HostView, NetworkView, Proof } from "./view.ts";

/** With at least this many hosts, tiles are small and have no labels. */
const compactFrom = 25;
/** The number of reasons that are visible; the rest are collapsed. */
const visibleReasonsMax = 8;
const findingsMax = 32;

/** Shows the hosts as tiles, with the summary above and the reasons below. */
export function showAgreement(view: NetworkView): void {
  const summary = summarise(view, Date.now());
  setText(find("#agree .answer"), summary.title);
  setText(find("#agree .text"), summary.text);
  const next = find("#agree .next");
  next.replaceChildren(
    ...(summary.next === undefined ? [] : [el("b", {}, "Next: "), `${summary.next} `]),
    ...(summary.command === undefined ? [] : [el("kbd", {}, summary.command)]),
  );
  const isCompact = view.hosts.length >= compactFrom;
  const groups = [true, false].map((isWriter) => renderGroup(view, isWriter));
  const hosts = find("#agree .hosts");
  hosts.classList.toggle("many", isCompact);
  hosts.replaceChildren(...groups.flatMap((group) => group ?? []));
  showReasons(view.hosts.filter(({ reason }) => reason !== ""));
  find("#agree .findings").replaceChildren(
    ...(view.findings ?? []).slice(0, findingsMax).map(renderFinding),
    ...((view.findings?.length ?? 0) > findingsMax
      ? [el("li", {}, "For more, run: smalti check")]
      : []),
  );
  document.title = `${summary.title} smalti`;
  showIcon(worstState(view));
}

/** Removes the last verdict, whose evidence is no longer current. */
export function showUnknown(reason: string): void {
  const title = "This page cannot tell.";
  setText(find("#agree .answer"), title);
  setText(find("#agree .text"), reason);
  for (const part of ["next", "hosts", "why", "findings"])
    find(`#agree .${part}`).replaceChildren();
  document.title = `${title} smalti`;
  showIcon("open");
}

function renderFinding(finding: HealthFinding): HTMLElement {
  const { severity, why, next } = finding;
  return el(
    "li",
    {},
    el("b", {}, severity),
    ` ${why}`,
    el("div", { class: "small" }, `${next} [${findingLabel(finding)}]`),
  );
}

function renderGroup({ hosts, trust }: NetworkView, isWriter: boolean): HTMLElement | undefined {
  const members = hosts.filter((host) => host.isWriter === isWriter);
  if (members.length === 0) return undefined;
  const label = isWriter ? `Writers, ${trust.network.quorum} needed` : "Readers";
  const isCompact = hosts.length >= compactFrom;
  return el(
    "div",
    {},
    el("small", {}, label),
    el("ul", {}, ...members.map((host) => renderTile(host, isCompact))),
  );
}

function renderTile({ name, url, state, label }: HostView, isCompact: boolean): HTMLElement {
  if (isCompact)
    return el(
      "li",
      {},
      el("span", { class: "unseen" }, `${name} ${label}`),
      tileWithTitle(state, name, label),
    );
  const link = el("a", { href: `${url}/`, rel: "noreferrer" }, name);
  return el("li", {}, tile(state), link, el("span", {}, label));
}

function tileWithTitle(state: HostState, name: string, label: string): HTMLElement {
  const element = tile(state);
  element.title = `${name} ${label}`;
  return element;
}

/** Shows the reasons, and keeps open the proofs that the user expanded. */
function showReasons(hosts: readonly HostView[]): void {
  const list = find("#agree .why");
  const open = new Set(
    [...list.querySelectorAll<HTMLDetailsElement>("details[open]")].map(
      ({ dataset }) => dataset["of"],
    ),
  );
  const rows = hosts.map((host) =>
    el(
      "li",
      {},
      tile(host.state),
      el(
        "div",
        {},
        el("b", {}, host.name),
        ` ${host.reason}`,
        host.proof && renderProof(host.proof, host.name, open.has(host.name)),
      ),
    ),
  );
  const rest = rows.slice(visibleReasonsMax);
  const collapsed =
    rest.length === 0
      ? []
      : [
          el(
            "li",
            { class: "rest" },
            el(
              "details",
              { "data-of": "rest", ...(open.has("rest") ? { open: "" } : {}) },
              el("summary", {}, `${rest.length} more`),
              el("ul", { class: "why" }, ...rest),
            ),
          ),
        ];
  list.replaceChildren(...rows.slice(0, visibleReasonsMax), ...collapsed);
}

function renderProof({ kind, bytes, url }: Proof, name: string, isOpen: boolean): HTMLElement {
  return el(
    "details",
    { "data-of": name, ...(isOpen ? { open: "" } : {}) },
    el("summary", {}, "Proven: this page verified the evidence"),
    el(
      "p",
      { class: "small" },
      `${kind}, ${bytes.toLocaleString("en")} bytes that only ${name} can have signed. `,
      el("a", { href: url, download: `${name}.evidence` }, "Save the evidence"),
      " and verify it with: ",
      el("kbd", {}, `smalti evidence verify ${name}.evidence`),
    ),
  );
}

function worstState({ hosts, findings = [] }: NetworkView): HostState {
  const order: readonly HostState[] = ["wrong", "silent", "late", "open"];
  return (
    order.find((state) => hosts.some((host) => host.state === state)) ??
    (healthVerdict(findings) === "healthy" ? "right" : "late")
  );
}

const icons: Readonly<Record<HostState, readonly [color: string, path: string]>> = {
  right: ["5f97e2", "M0 0h16v16H0z"],
  open: ["9aa5b6", "M0 0h16v16H0z"],
  late: ["d3a02f", "M0 0h16v16H0zM2 2v6h12V2z"],
  silent: ["d3a02f", "M0 0h16v16H0zM2 2v12h12V2z"],
  wrong: ["d8405f", "M0 0h14L0 14zM16 2v14H2z"],
};

/** Shows the worst tile in the browser's tab. */
function showIcon(state: HostState): void {
  const [color, path] = icons[state];
  const svg = `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 16 16"><path fill="#${color}" fill-rule="evenodd" d="${path}"/></svg>`;
  find<HTMLLinkElement>("link[rel=icon]").href = `data:image/svg+xml,${encodeURIComponent(svg)}`;
}
