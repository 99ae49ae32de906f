const joint = "core/mirror/joint-keys.js";
const signings = "core/mirror/signings.js";

/** Planted bugs in keys that the writers hold together. */
export const jointKeyMutants = [
  {
    file: "core/mirror/joint-holder.js",
    find: "this.#nonces.delete(nameOf(commitments));",
    put: "",
    says: "joint key: a nonce is used twice",
  },
  {
    file: "core/secret/numbers.js",
    find: "coefficients.length !== needs || ",
    put: "",
    says: "joint key: a dealer may have it need more shares",
  },
  {
    file: "core/secret/numbers.js",
    find: "number === 0n",
    put: "false",
    says: "joint key: a share of zero is right",
  },
  {
    file: "core/secret/numbers.js",
    find: "constant?.is0() !== false || ",
    put: "",
    says: "joint key: a dealer may deal nothing",
  },
  {
    file: "core/mirror/sharing-v2.js",
    find: "excludedIn(key, configuration.epoch).includes(this.#nodeKeyOf(message))",
    put: "false",
    says: "joint key: a dealer that lied deals again",
  },
  {
    file: signings,
    find: "signing.liars.has(place) || ",
    put: "",
    says: "joint key: whoever gave a wrong part takes part again",
  },
  {
    file: signings,
    find: "if (areRight)",
    put: "if (true)",
    says: "joint key: a wrong part counts",
  },
  {
    file: joint,
    find: "current === undefined || key.epoch !== this.#epoch",
    put: "current === undefined",
    says: "joint key: old holders still sign",
  },
  {
    file: "core/mirror/sharing-v2.js",
    find: " && isShareOf(says, source, place)",
    put: "",
    says: "joint key: a holder hands over another share",
  },
  {
    file: "core/mirror/signature-wait.js",
    find: "if (rules.length === 0)\n        return undefined;",
    put: "return undefined;",
    says: "joint key: updates appear without their signatures",
  },
  {
    file: "core/mirror/execute.js",
    find: "unsignedMs > 0 && unsignedMs <= tsMs",
    put: "unsignedMs <= tsMs",
    says: "joint key: no update waits longer than a moment",
  },
];
