import { sha256 } from "@noble/hashes/sha2.js";
import { formatLink } from "../../app/shared/genesis/index.ts";
import { encodePath, isDigest, toHex } from "../../core/base/index.ts";
import { checkPathProof, type ProvenPath } from "../../core/proof/index.ts";
import { el, find, setText, tile } from "./dom.ts";
import { askJson, getText, type Json, rowsIn, textIn } from "./request.ts";
import { joinNames, numberWord, shortenHashes } from "./summary.ts";
import type { NetworkView } from "./view.ts";

/** Bytes that are hashed before the page yields to other work. */
const sliceBytes = 4 * 1024 * 1024;

/** The result of checking a file. */
interface Verdict {
  readonly state: "right" | "late" | "silent" | "wrong";
  readonly title: string;
  readonly text: string;
  /** Where the published file can be fetched. */
  readonly link?: { readonly path: string; readonly mirror: string };
  /** The steps of the proof, or what was compared. */
  readonly steps?: readonly string[];
}

/** The user's file: its digest, and its name if that is known. */
interface LocalFile {
  readonly digest: string;
  readonly name?: string;
}

/** Whether a newer check has replaced this one. */
type IsSuperseded = () => boolean;

/** Locations used from each host, and the timeout of a lookup: the first lookup makes a host index its files. */
const locationsMax = 10;
const indexingMs = 25_000;

/** Sets up the form that verifies files. `view` returns the network as the page last saw it. */
export function startFileCheck(view: () => NetworkView | undefined): void {
  const form = find<HTMLFormElement>("#file form");
  const input = find<HTMLInputElement>("#file input[name=hash]");
  const picker = find<HTMLInputElement>("#file input[type=file]");
  const drop = find("#file");
  let latestCheck = 0;
  /** Shows the result of a check, unless the user has started another one meanwhile. */
  const check = async (subject: string, work: (isSuperseded: IsSuperseded) => Promise<Verdict>) => {
    const thisCheck = ++latestCheck;
    const isSuperseded: IsSuperseded = () => thisCheck !== latestCheck;
    show({ state: "silent", title: `Looking for ${subject}…`, text: "" });
    const verdict = await work(isSuperseded).catch((): Verdict => cannotTell);
    if (!isSuperseded()) show(verdict, view()?.trust.network.group);
  };
  form.addEventListener("submit", (event) => {
    event.preventDefault();
    const text = input.value.trim();
    void check(shortenHashes(text), () => checkText(text, view()));
  });
  find("#choose").addEventListener("click", () => picker.click());
  const checkChosen = (file: File | null | undefined): void => {
    if (file) void check(file.name, (isSuperseded) => checkFile(file, view(), isSuperseded));
  };
  picker.addEventListener("change", () => checkChosen(picker.files?.[0]));
  // A file that is dropped outside the section must not replace the page.
  for (const type of ["dragover", "drop"])
    document.addEventListener(type, (event) => event.preventDefault());
  document.addEventListener("dragover", () => drop.classList.add("over"));
  document.addEventListener("dragleave", () => drop.classList.remove("over"));
  document.addEventListener("drop", (event) => {
    drop.classList.remove("over");
    checkChosen(event.dataTransfer?.files[0]);
  });
}

const cannotTell: Verdict = {
  state: "silent",
  title: "This page cannot tell.",
  text: "No host responded, so the file could not be checked.",
};

function show({ state, title, text, link, steps = [] }: Verdict, identity?: string): void {
  const download =
    link && identity && formatLink({ mirror: link.mirror, identity, target: link.path });
  find("#found details").hidden = !download;
  setText(find("#found kbd"), download ? `smalti get '${download}'` : "");
  setText(find("#found .answer"), title);
  find("#found .answer").classList.remove("soft");
  find("#found .text").replaceChildren(
    `${text} `,
    ...(link === undefined
      ? []
      : [
          el(
            "a",
            { href: `${link.mirror}/${encodePath(link.path)}`, rel: "noreferrer" },
            link.path,
          ),
        ]),
  );
  const last = steps.length - 1;
  find("#found .chain").replaceChildren(
    ...steps.map((step, i) =>
      el("li", {}, tile(i === last ? "right" : i === 0 ? state : "right"), step),
    ),
  );
}

async function checkFile(
  file: File,
  view: NetworkView | undefined,
  isSuperseded: IsSuperseded,
): Promise<Verdict> {
  const hash = sha256.create();
  for (let offset = 0; offset < file.size; offset += sliceBytes) {
    if (isSuperseded()) return cannotTell;
    if (file.size > sliceBytes)
      setText(
        find("#found .answer"),
        `Reading ${file.name}: ${Math.floor((100 * offset) / file.size)} %`,
      );
    hash.update(new Uint8Array(await file.slice(offset, offset + sliceBytes).arrayBuffer()));
  }
  return checkDigest({ digest: toHex(hash.digest()), name: publishedName(file.name) }, view);
}

/** Browsers call a second download `NAME (1).txt`. */
const publishedName = (name: string): string => name.replace(/ ?\(\d+\)(?=\.[^.]*$|$)/, "");

/** Takes a digest, also with a name as `sha256sum` prints it, a path, or the URL of a file. */
async function checkText(text: string, view: NetworkView | undefined): Promise<Verdict> {
  const [, hex, named] = /^(?:sha256[:-])?([0-9a-f]{64})(?:\s+\*?(.+))?$/i.exec(text) ?? [];
  const digest = hex?.toLowerCase();
  if (isDigest(digest)) {
    const name = named?.split("/").at(-1);
    return checkDigest(name === undefined ? { digest } : { digest, name }, view);
  }
  if (/^[0-9a-f]{20,}$/i.test(text))
    return {
      state: "silent",
      title: "This is not a SHA-256 digest.",
      text: "A SHA-256 digest has 64 hex digits.",
    };
  const isUrl = /^https?:\/\//.test(text) && URL.canParse(text);
  const mirror = usableUrls(view).find((url) => text.startsWith(`${url}/`));
  const prefix = mirror === undefined ? "" : new URL(mirror).pathname;
  const path = (isUrl ? decodeURIComponent(new URL(text).pathname.slice(prefix.length)) : text)
    .replace(/^\/*(@[^/]+\/)?/, "")
    .replace(/\/+$/, "");
  return path === ""
    ? { state: "silent", title: "Which file?", text: "Enter its path or its SHA-256." }
    : checkPath(path, view);
}

/** The hosts to query: those that proved a state. */
function usableUrls(view: NetworkView | undefined): readonly string[] {
  const hosts = view?.hosts.filter(({ state }) => state === "right" || state === "late") ?? [];
  return hosts.map(({ url }) => url);
}

/** Requests a proof of what a path holds from one host after another, until a proof verifies. */
async function fetchPathProof(
  path: string,
  height: number | "latest",
  view: NetworkView | undefined,
): Promise<{ readonly proven: ProvenPath; readonly url: string } | undefined> {
  const newest = view?.newest?.height ?? 0;
  for (const url of usableUrls(view)) {
    const proofUrl = `${url}/.smalti/proof/${height}/${encodePath(path)}`;
    const text = await getText(proofUrl).catch(() => "");
    const checked = view && checkPathProof(view.trust, text);
    // A host that is behind, or hides the newest state, does not decide what is there now.
    const isCurrent = height !== "latest" || (checked?.ok && checked.value.height >= newest);
    if (checked?.ok && checked.value.path === path && isCurrent)
      return { proven: checked.value, url };
  }
  return undefined;
}

const shortDigest = (digest: string): string => `${digest.slice(0, 16)}…`;

function proofSteps({ height, signers }: ProvenPath, digest: string): readonly string[] {
  const names = signers.map((name) => name.split("/").at(-1) ?? name);
  return [
    `SHA-256 ${shortDigest(digest)}`,
    "path",
    `height ${height}`,
    "log",
    `signed by ${joinNames(names)}`,
    "genesis",
  ];
}

async function checkPath(path: string, view: NetworkView | undefined): Promise<Verdict> {
  const found = await fetchPathProof(path, "latest", view);
  if (found === undefined) return cannotTell;
  const { entry, height } = found.proven;
  const link = { path, mirror: found.url };
  if (entry === undefined)
    return {
      state: "wrong",
      title: "There is no such file.",
      text: `A verified proof shows that ${path} does not exist at height ${height}.`,
    };
  if (entry.kind !== "file")
    return {
      state: "right",
      title: `This is a ${entry.kind}.`,
      text: `It exists at height ${height}:`,
      link,
    };
  return {
    state: "right",
    title: "This file is published.",
    link,
    text: `Its SHA-256 begins with ${entry.digest.slice(0, 16)}; paste a whole digest to check it. Download:`,
    steps: proofSteps(found.proven, entry.digest),
  };
}

/** The locations that hosts return are only hints. Each is verified with a proof. */
async function checkDigest(
  { digest, name }: LocalFile,
  view: NetworkView | undefined,
): Promise<Verdict> {
  const query = `sha256=${digest}${name === undefined ? "" : `&name=${encodeURIComponent(name)}`}`;
  const urls = usableUrls(view).slice(0, 6);
  const results = await Promise.all(
    urls.map((url) =>
      askJson(`${url}/.smalti/v1/places?${query}`, indexingMs).catch(() => undefined),
    ),
  );
  const responses = results.filter((result) => result !== undefined);
  if (responses.length === 0) return cannotTell;
  const rowsOf = (field: string): readonly Json[] =>
    unique(responses.flatMap((json) => rowsIn(json, field).slice(0, locationsMax)));
  const locations = rowsOf("places");
  // Current locations take precedence over past ones.
  for (const when of ["now", "then"] as const)
    for (const location of locations) {
      const verdict = await verifyLocation(location, { digest, when }, view);
      if (verdict !== undefined) return verdict;
    }
  const named = rowsOf("named").filter((row) => textIn(row, "path")?.split("/").at(-1) === name);
  return unknownDigestVerdict({ digest, ...(name !== undefined && { name }) }, named, {
    view,
    respondedCount: responses.length,
  });
}

/** No host knows the digest. Warns if a different file with the same name is published. */
async function unknownDigestVerdict(
  { digest, name }: LocalFile,
  named: readonly Json[],
  {
    view,
    respondedCount,
  }: { readonly view: NetworkView | undefined; readonly respondedCount: number },
): Promise<Verdict> {
  const [only] = named;
  const other = named.length === 1 && only !== undefined ? textIn(only, "path") : undefined;
  const found = other === undefined ? undefined : await fetchPathProof(other, "latest", view);
  const entry = found?.proven.entry;
  if (
    found !== undefined &&
    other !== undefined &&
    entry?.kind === "file" &&
    entry.digest !== digest
  )
    return {
      state: "wrong",
      title: `No. This is not ${name}.`,
      text: "A different file is published under this name. Do not use this copy. Download the published one:",
      link: { path: other, mirror: found.url },
      steps: [`yours ${shortDigest(digest)}`, `published ${shortDigest(entry.digest)}`],
    };
  const others =
    named.length > 1
      ? ` ${numberWord(named.length)} files are called ${name}, all with different content.`
      : "";
  return {
    state: "silent",
    title: "No host knows this file.",
    text: `None of the ${numberWord(respondedCount)} hosts that responded has ${shortDigest(digest)} at any height that it keeps.${others} Hosts can prove what a path contains, but not that a digest is absent. If you know the path, enter it.`,
  };
}

function unique(rows: readonly Json[]): readonly Json[] {
  return [
    ...new Map(rows.map((row) => [JSON.stringify([row["path"], row["from"]]), row])).values(),
  ];
}

async function verifyLocation(
  location: Json,
  { digest, when }: { readonly digest: string; readonly when: "now" | "then" },
  view: NetworkView | undefined,
): Promise<Verdict | undefined> {
  const path = textIn(location, "path");
  if (path === undefined) return undefined;
  const current = await fetchPathProof(path, "latest", view);
  const isCurrent =
    current?.proven.entry?.kind === "file" && current.proven.entry.digest === digest;
  if (current !== undefined && isCurrent)
    return {
      state: "right",
      title: `Yes, it is ${path}.`,
      text: `It is the current version, at height ${current.proven.height}.`,
      steps: proofSteps(current.proven, digest),
    };
  if (when === "now") return undefined;
  const until = Number(location["until"]);
  const past = until > 0 ? await fetchPathProof(path, until, view) : undefined;
  if (past?.proven.entry?.kind !== "file" || past.proven.entry.digest !== digest) return undefined;
  const isGone = current !== undefined && current.proven.entry === undefined;
  return {
    state: "late",
    title: `Outdated. This is an old version of ${path}.`,
    text: `It was current up to height ${until}.${isGone ? " The file has since been removed." : " The current version:"}`,
    ...(isGone || current === undefined ? {} : { link: { path, mirror: current.url } }),
    steps: proofSteps(past.proven, digest),
  };
}
