/**
 * A version, with the hashes that a lock file gives; or, for a package from outside the registry, its kind of origin.
 */
export type PackageRequest =
  | {
      readonly version: string;
      readonly integrity?: string | undefined;
      /** Host of the registry in the lock file. */
      readonly host?: string | undefined;
    }
  | { readonly elsewhere: string };
