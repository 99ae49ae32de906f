// Faults for every check of a world of registers.
import assert from "node:assert/strict";
import type { RegisterCheck } from "../../../sim/kernel/checks.ts";
import { RegisterClient } from "../../../src/app/client/registers/index.ts";
import { CodedError } from "../../../src/core/base/index.ts";
import { RegisterStore } from "../../../src/core/register/register-store.ts";
import type { Faults } from "./faults.ts";
import { method, type Plant } from "./plant.ts";

/** Writes take effect, and then fail. */
function failingWrites(error: Error): Plant {
  return method(
    RegisterClient.prototype,
    "write",
    (write) =>
      async function (this: RegisterClient, ...args) {
        await write.apply(this, args);
        throw error;
      },
  );
}

export const registerFaults: Faults<RegisterCheck> = {
  I13: [
    [
      "a write stores the value that it has read",
      method(
        RegisterClient.prototype,
        "write",
        (write) =>
          async function (this: RegisterClient, name, value, signer) {
            const { record } = await this.read(name);
            return write.call(this, name, record?.value ?? value, signer);
          },
      ),
    ],
  ],
  I21: [
    ["writes throw an error without a code", failingWrites(new TypeError("planted"))],
    [
      "servers throw",
      method(RegisterStore.prototype, "propose", () => () => assert.fail("planted")),
    ],
  ],
  I24: [["no write succeeds", failingWrites(new CodedError("NO_QUORUM", "planted"))]],
  R: [
    [
      "servers overlook the proposals to which they have consented",
      method(RegisterStore.prototype, "proposalHeader", (proposalHeader) => {
        // A server opens a store for each request. It looks twice before it consents, and once afterwards.
        const looks = new WeakMap<RegisterStore, number>();
        return function (this: RegisterStore, ...args) {
          const count = (looks.get(this) ?? 0) + 1;
          looks.set(this, count);
          return count > 2 ? proposalHeader.apply(this, args) : undefined;
        };
      }),
    ],
  ],
};
