/**
 * Turns `<a data-smalti="TREE/PATH">` into a verified download (docs/guides/download-link.md).
 *
 * `find-file.ts` proves which file the path names, and `transfer.ts` copies it from the mirrors to `staging.ts`. The
 * browser's download starts only after the whole file has matched its digest.
 */
import { messageOf } from "../../core/base/index.ts";
import { hasEd25519 } from "./ed25519.ts";
import { findFile } from "./find-file.ts";
import { readSettings } from "./settings.ts";
import { openStaging, removeOldFiles } from "./staging.ts";
import { showProgress, showResult } from "./status.ts";
import { transfer } from "./transfer.ts";

const script = document.currentScript;

async function download(link: HTMLAnchorElement): Promise<void> {
  const { signal, onProgress } = showProgress(link);
  try {
    if (!(await hasEd25519())) {
      showResult(link, "unverified", "Not verified: this browser is too old.");
      return location.assign(link.href);
    }
    const settings = readSettings(script?.dataset ?? {}, link);
    const file = await findFile(settings);
    const { staging, faults } = await transfer(file, { signal, onProgress, open: openStaging });
    const href = await staging.finish();
    signal.throwIfAborted();
    const name = link.download || settings.path.split("/").at(-1);
    Object.assign(document.createElement("a"), { href, download: name }).click();
    showResult(link, "verified", [`Verified. SHA-256: ${file.digest}`, ...faults].join("\n"));
  } catch (error) {
    if (!signal.aborted) showResult(link, "failed", `Not saved: ${messageOf(error)}`);
  }
}

document.addEventListener("click", (event) => {
  const link = event.composedPath().find((node) => node instanceof HTMLAnchorElement);
  const hasModifier = event.ctrlKey || event.metaKey || event.shiftKey || event.altKey;
  if (!link?.hasAttribute("data-smalti") || hasModifier || event.defaultPrevented) return;
  if (!isSecureContext)
    return showResult(link, "unverified", "Not verified: this page does not use HTTPS.");
  event.preventDefault();
  if (link.dataset["smaltiState"] !== "running") void download(link);
});
void removeOldFiles();
