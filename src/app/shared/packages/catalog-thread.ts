// The worker module of `catalogInThread`.

import { parentPort, workerData } from "node:worker_threads";
import { type CatalogSource, catalogOf } from "./catalog.ts";

parentPort?.postMessage((workerData as readonly CatalogSource[]).map(catalogOf));
