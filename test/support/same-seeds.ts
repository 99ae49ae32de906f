import * as fc from "fast-check";
import { draws } from "./scope.ts";

/** Cases that each property draws, unless it says another number. */
const numRuns = draws(30, 100, 300);

/**
 * Loaded before all tests. Property tests use the same cases in each run, so that failures come from changes of the
 * code. `SMALTI_SEED=random` draws others, and a failure prints its seed.
 */
const given = process.env["SMALTI_SEED"];
fc.configureGlobal(given === "random" ? { numRuns } : { numRuns, seed: Number(given ?? 1) });
