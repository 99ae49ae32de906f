export { withoutLogin } from "./login.ts";
export { savedLogin } from "./netrc.ts";
export { kindOf, openSource, type SourceOptions, type SourceSpec, sourceKinds } from "./open.ts";
export type { Claim, Mismatch, Source, UpdateContent } from "./source.ts";
