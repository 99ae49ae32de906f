import { splitWrites } from "../../../src/app/host/store/epochs/split-writes.ts";
import { writePieces } from "../../../src/app/host/store/epochs/write-pieces.ts";
import { algorithms } from "../../../src/app/shared/genesis/index.ts";
import { networkOf, successorOf } from "../../../src/core/committee/index.ts";
import { rootOf, type Verifier } from "../../../src/core/crypto/index.ts";
import {
  decodeState,
  EncodedChanges,
  encodeState,
  executing,
} from "../../../src/core/mirror/index.ts";
import { initialState, mirrorConfigOf, successorState } from "../../../src/core/replica/index.ts";
import { networkAfterSplit, readGroup } from "../../../src/core/split/index.ts";
import { SodiumVerifier } from "../../../src/io/signatures/index.ts";

/** The execution code of the working tree. */
export const currentEngine = {
  algorithms,
  verifier: new SodiumVerifier() as Verifier,
  networkOf,
  successorOf,
  readGroup,
  networkAfterSplit,
  initialState,
  successorState,
  mirrorConfigOf,
  EncodedChanges,
  executing,
  splitWrites,
  writePieces,
  encodeState,
  decodeState,
  rootOf,
};

/** The code that a replay calls. `releases.ts` finds it in the build of a release. */
export type Engine = typeof currentEngine;
