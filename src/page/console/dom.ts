import { InvariantError, invisibleCharacter } from "../../core/base/index.ts";

const invisibleCharacters = new RegExp(`(?![\\n\\t])(?:${invisibleCharacter})`, "gu");

/** Replaces invisible and bidirectional control characters in untrusted text. */
const sanitise = (text: string): string => text.replace(invisibleCharacters, "\ufffd");

type Child = Node | string | undefined;

/** Creates an element. Text stays text: nothing is parsed. */
export function el<K extends keyof HTMLElementTagNameMap>(
  tag: K,
  attributes: Readonly<Record<string, string>> = {},
  ...children: readonly Child[]
): HTMLElementTagNameMap[K] {
  const element = document.createElement(tag);
  for (const [name, value] of Object.entries(attributes))
    element.setAttribute(name, sanitise(value));
  element.append(
    ...children.flatMap((child) => (typeof child === "string" ? sanitise(child) : (child ?? []))),
  );
  return element;
}

/** Creates an SVG element. */
export function svgElement(
  tag: string,
  attributes: Readonly<Record<string, string | number>>,
  text?: string,
): SVGElement {
  const element = document.createElementNS("http://www.w3.org/2000/svg", tag);
  for (const [name, value] of Object.entries(attributes)) element.setAttribute(name, String(value));
  if (text !== undefined) element.textContent = sanitise(text);
  return element;
}

/** Creates a status tile. It is decorative: a text label always accompanies it. */
export const tile = (state: string): HTMLElement =>
  el("i", { class: `tile ${state}`, "aria-hidden": "true" });

export function find<T extends Element = HTMLElement>(selector: string): T {
  const found = document.querySelector<T>(selector);
  if (found === null) throw new InvariantError(`the page has no ${selector}`);
  return found;
}

/** Sets the text only if it differs, so that screen readers do not repeat it. */
export function setText(element: Element, text: string): void {
  const sanitised = sanitise(text);
  if (element.textContent !== sanitised) element.textContent = sanitised;
}
