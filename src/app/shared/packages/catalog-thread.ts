// The worker module of `catalogInThread`.

import { parentPort, workerData } from "node:worker_threads";
import { type CatalogSource, catalogsOf } from "./catalog.ts";

parentPort?.postMessage(catalogsOf(workerData as readonly CatalogSource[]));
