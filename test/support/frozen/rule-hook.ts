// A module hook that lets a thread replace the two functions by which execution looks up its rules.

import type { LoadHook } from "node:module";

const addition = `
export function replaceLookups(replace) {
  hasRule = replace(hasRule);
  hasDatedRule = replace(hasDatedRule);
}`;

export const load: LoadHook = async (url, context, nextLoad) => {
  const loaded = await nextLoad(url, context);
  if (!url.endsWith("/src/core/base/protocol-version.js")) return loaded;
  return { ...loaded, source: `${Buffer.from(loaded.source as Uint8Array)}${addition}` };
};
