// Bypasses the module's index.ts: see main.ts.
import { invisibleCharacter } from "../../core/base/invisible-character.ts";
import { pc } from "./colours.ts";

const escapeSign = String.fromCharCode(27);
/** Escape sequences that may pass: the styles used here. None can hide text, as black, white or concealed could. */
const colour = `${escapeSign}\\[(?:[0-2]|22|3[1-6]|39|90)m`;
const special = new RegExp(`${colour}|${invisibleCharacter}`, "gu");
const unseenOnly = new RegExp(`(?!\\n)(?:${invisibleCharacter})`, "gu");

/** User and password in a URL. */
const login = /(\bhttps?:\/\/)(?!USER:PASSWORD@HOST\b)[^\s/]*@/g;

/**
 * Makes text from other hosts safe for a terminal: it cannot move the cursor, retitle the window or hide characters,
 * and passwords are removed from URLs. Colours are kept if `hasColours`.
 */
export function printable(text: string, hasColours: boolean = pc.isColorSupported): string {
  return text.replace(login, "$1").replace(special, (match) => {
    const isColour = hasColours && match.startsWith(`${escapeSign}[`);
    return isColour || match === "\n" || match === "\t" ? match : "\ufffd";
  });
}

/** Returns JSON of the value with every invisible character escaped, so that a terminal can show all of it. */
export function printableJson(value: unknown, indent?: number): string {
  return String(JSON.stringify(value, null, indent)).replace(unseenOnly, (match) =>
    Array.from({ length: match.length }, (_, i) => match.charCodeAt(i))
      .map((unit) => `\\u${unit.toString(16).padStart(4, "0")}`)
      .join(""),
  );
}
