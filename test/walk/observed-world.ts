import type { LoadedTrust } from "../../src/app/shared/genesis/index.ts";

export interface ObservedHost {
  readonly name: string;
  readonly url: string;
  readonly home: string;
}

/** What the observer and its liar read of a `World`. */
export interface ObservedWorld {
  readonly net: { readonly trust: LoadedTrust };
  readonly model: { readonly liars: ReadonlySet<string>; readonly protocol: number };
  readonly hosts: readonly ObservedHost[];
  /** URLs of the writers that are up, and of the honest ones among them. */
  readonly writers: readonly string[];
  readonly honest: readonly string[];
  host(name: string): ObservedHost;
}
