// The main module of the process that `catalogInChild` starts.

import { type CatalogSource, catalogsOf } from "./catalog.ts";

process.once("message", (sources: readonly CatalogSource[]) => process.send?.(catalogsOf(sources)));
