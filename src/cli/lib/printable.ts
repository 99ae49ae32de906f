// Not through the room's index.ts: see main.ts.
import { unseen } from "../../core/base/unseen.ts";
import { pc } from "./colours.ts";

const escapeSign = String.fromCharCode(27);
/** Escape sequences that may pass: the styles used here. None can hide text, as black, white or concealed could. */
const colour = `${escapeSign}\\[(?:[0-2]|22|3[1-6]|39|90)m`;
const special = new RegExp(`${colour}|${unseen}`, "gu");
const unseenOnly = new RegExp(`(?!\\n)(?:${unseen})`, "gu");

/** User and password in a URL. */
const login = /(\bhttps?:\/\/)[^\s/]*@/g;

/**
 * Makes text from other hosts safe for a terminal: it cannot move the cursor, retitle the window or hide characters, and passwords in URLs stay secret.
 * Colours pass if `hasColours`.
 */
export function printable(text: string, hasColours: boolean = pc.isColorSupported): string {
  return text.replace(login, "$1").replace(special, (found) => {
    const isColour = hasColours && found.startsWith(`${escapeSign}[`);
    return isColour || found === "\n" || found === "\t" ? found : "\ufffd";
  });
}

/** Returns JSON of the value with every invisible character escaped, so that a terminal can show all of it. */
export function printableJson(value: unknown, indent?: number): string {
  return String(JSON.stringify(value, null, indent)).replace(unseenOnly, (found) =>
    Array.from({ length: found.length }, (_, i) => found.charCodeAt(i))
      .map((unit) => `\\u${unit.toString(16).padStart(4, "0")}`)
      .join(""),
  );
}
