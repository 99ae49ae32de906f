import { createHash } from "node:crypto";
import { invisibleCharacter } from "../../../../core/base/index.ts";
import { consoleRoute, statusPageRoute } from "../../../shared/api/index.ts";

const invisibleCharacters = new RegExp(`(?![\\n\\t])(?:${invisibleCharacter})`, "gu");

/** Escapes untrusted text for HTML. Invisible characters become U+FFFD. */
export function escapeHtml(text: string): string {
  const entities: Readonly<Record<string, string>> = {
    "&": "&amp;",
    "<": "&lt;",
    ">": "&gt;",
    '"': "&quot;",
    "'": "&#39;",
  };
  return text
    .replace(invisibleCharacters, "\ufffd")
    .replace(/[&<>"']/g, (character) => entities[character] ?? "");
}

/** Formats a time as `2026-11-30 12:00`, in UTC. */
export function dateText(ms: number | undefined): string {
  return ms === undefined ? "" : new Date(ms).toISOString().slice(0, 16).replace("T", " ");
}

/** Returns the links to the directories above a page. `below` names a page that is a query of the last directory. */
export function breadcrumbs(names: readonly string[], below?: string): string {
  const all = ["Files", ...names];
  const links = all.map(
    (name, i) =>
      `<a href="${"../".repeat(names.length - i) || "./"}" rel="nofollow">${escapeHtml(name)}</a>`,
  );
  const last = escapeHtml(below ?? all.at(-1) ?? "");
  return [...(below === undefined ? links.slice(0, -1) : links), last].join(" <span>/</span> ");
}

const style = `:root{color-scheme:light dark;--paper:#fff;--ink:#161b25;--soft:#596273;--line:#dde1e8;--link:#1f4f96;--good:#1c6b3a;--warn:#8a5300;--bad:#b3261e}
@media (prefers-color-scheme:dark){:root{--paper:#11151c;--ink:#e4e8ef;--soft:#9aa5b6;--line:#2b323e;--link:#5f97e2;--good:#6fcf97;--warn:#e8b04b;--bad:#ff8a80}}
*{box-sizing:border-box}
body{max-width:64rem;margin:auto;padding:0 clamp(1rem,4vw,3rem) 3rem;font:1rem/1.5 system-ui,sans-serif;color:var(--ink);background:var(--paper)}
a{color:var(--link);text-underline-offset:.15em}
:focus-visible{outline:2px solid var(--link);outline-offset:2px}
header,.head{display:flex;flex-wrap:wrap;gap:.25rem 1.5rem;align-items:baseline}
header{padding:1rem 0;border-bottom:1px solid var(--line);font-size:.875rem;color:var(--soft)}
header b{color:var(--ink)}
nav{display:flex;gap:1rem;margin-left:auto}
.head{margin:1.5rem 0 .5rem}
h1{flex:1;margin:0;font-size:clamp(1.375rem,1.1rem + 1vw,1.75rem);font-weight:600;line-height:1.25;overflow-wrap:anywhere}
h1 a{font-weight:400}h1 span{color:var(--soft);font-weight:400}
input{font:inherit;width:16rem;max-width:100%;padding:.25rem .625rem;color:inherit;background:none;border:1px solid var(--soft);border-radius:2px}
table{width:100%;margin-top:.75rem;border-collapse:collapse;font-variant-numeric:tabular-nums}
th{font-size:.875rem;font-weight:400;color:var(--soft);text-align:left}
th,td{padding:.1875rem 0;border-bottom:1px solid var(--line)}
td:first-child{width:100%;overflow-wrap:anywhere}
tr:hover td{background:color-mix(in srgb,var(--link) 7%,var(--paper))}
:is(th,td)+:is(th,td){padding-left:2rem;color:var(--soft)}
.n{text-align:right;white-space:nowrap}
td.dead{color:var(--warn);font-weight:600}td.convicted{color:var(--bad);font-weight:600}
p{margin:.5rem 0;overflow-wrap:anywhere}.small{font-size:.875rem;color:var(--soft)}
h2{margin:2rem 0 0;font-size:1.125rem;font-weight:600}
.healthy{color:var(--good)}.degraded,.warning b{color:var(--warn)}.failing,.problem b{color:var(--bad)}
.findings{margin:0;padding:0;list-style:none;overflow-wrap:anywhere}.findings li{padding:.5rem 0;border-bottom:1px solid var(--line)}
dl{display:grid;grid-template-columns:minmax(6rem,max-content) minmax(55%,1fr);gap:.125rem 1.5rem;margin:.5rem 0}dt{color:var(--soft)}dd{margin:0;overflow-wrap:anywhere}
.hosts td:first-child{width:auto;min-width:4rem}.hosts td:last-child{overflow-wrap:anywhere}
summary{cursor:pointer;color:var(--link);font-size:.875rem}[aria-sort]::after{content:" ↑"/""}
output{font-size:.875rem;color:var(--soft)}[data-smalti-state=failed]+output{color:var(--bad)}
.packages td{padding-block:.5rem;vertical-align:top}.packages td:first-child{width:60%}.packages td:nth-child(2){min-width:6rem;overflow-wrap:anywhere}
details>p>kbd:only-child{padding:.375rem .625rem;background:color-mix(in srgb,var(--ink) 5%,var(--paper))}
kbd{display:block;margin-top:.25rem;font:.875rem ui-monospace,"SF Mono",Consolas,monospace;user-select:all}
@media (max-width:36rem){nav{margin:0}form,input{width:100%}:is(th,td)+:is(th,td){padding-left:.75rem;font-size:.75rem}td{height:2.25rem}.packages td+td .small{font-size:.75rem}.files tr>:nth-child(3){display:none}header{padding:.5rem 0;gap:0 .75rem}.head{margin-top:.75rem}}`;

/**
 * Filters a listing as the user types. Enter submits the search to the host, which searches all pages. Also loads
 * the download script, where it can work (`verified-links.ts`).
 */
const script = `const f=document.querySelector("[name=find]"),r=[...document.querySelectorAll(".files tbody tr")].slice(1);
f?.addEventListener("input",()=>{const t=f.value.trim().toLowerCase();for(const x of r)x.hidden=!x.cells[0].textContent.toLowerCase().includes(t)});
const v=document.getElementById("verified");
if(v&&isSecureContext){const s=document.createElement("script");Object.assign(s.dataset,v.dataset);s.src=v.dataset.src;s.onload=()=>{v.hidden=false};document.head.append(s)}`;

const cspHash = (text: string): string =>
  `'sha256-${createHash("sha256").update(text).digest("base64")}'`;

/** Content security policy of the host's own pages: it allows only this script, what it loads, and this style. */
export const pagePolicy = `default-src 'none'; style-src ${cspHash(style)}; script-src ${cspHash(script)} 'strict-dynamic'; connect-src *; img-src data:; form-action 'self'; base-uri 'none'`;

/**
 * Returns one of the host's own pages. All parts must be escaped already. `up` is the relative URL of the host's root.
 */
export function htmlPage(page: {
  readonly title: string;
  readonly moniker: string;
  readonly up: string;
  readonly body: string;
}): string {
  const { title, moniker, up, body } = page;
  return `<!doctype html>
<html lang="en"><head><meta charset="utf-8"><meta name="viewport" content="width=device-width">
<title>${title}</title><link rel="icon" href="data:,"><style>${style}</style></head><body>
<header><b>smalti</b> <span>served by ${moniker}</span><nav><a href="${up}${consoleRoute.url({}).slice(1)}" rel="nofollow">Do the mirrors agree?</a> <a href="${up}${statusPageRoute.url({}).slice(1)}" rel="nofollow">Status</a></nav></header>
${body}
<script>${script}</script></body></html>
`;
}
