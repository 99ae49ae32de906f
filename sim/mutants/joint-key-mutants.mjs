/** Planted bugs in keys that the writers hold together. */
export const jointKeyMutants = [
  {
    file: "core/mirror/threshold/shareholder.js",
    find: "this.#nonces.delete(nonceKey(commitments));",
    put: "",
    says: "joint key: a nonce is used twice",
  },
  {
    file: "core/secret/feldman-vss.js",
    find: "coefficients.length !== threshold || ",
    put: "",
    says: "joint key: a dealer may have it need more shares",
  },
  {
    file: "core/secret/feldman-vss.js",
    find: "share === 0n",
    put: "false",
    says: "joint key: a share of zero is right",
  },
  {
    file: "core/secret/feldman-vss.js",
    find: "constant?.is0() !== false || ",
    put: "",
    says: "joint key: a dealer may deal nothing",
  },
  {
    file: "core/mirror/threshold/dkg-v2.js",
    find: "excludedDealers(key, configuration.epoch).includes(this.#senderNodeKey(message))",
    put: "false",
    says: "joint key: a dealer that lied deals again",
  },
  {
    file: "core/mirror/threshold/signings.js",
    find: "signing.faulty.has(index) || ",
    put: "",
    says: "joint key: whoever gave a wrong part takes part again",
  },
  {
    file: "core/mirror/threshold/signings.js",
    find: "if (areValid)",
    put: "if (true)",
    says: "joint key: a wrong part counts",
  },
  {
    file: "core/mirror/threshold/threshold-keys.js",
    find: "current === undefined || key.epoch !== this.#epoch",
    put: "current === undefined",
    says: "joint key: old holders still sign",
  },
  {
    file: "core/mirror/threshold/dkg-v2.js",
    find: " && resharesOwnShare(body, source, index)",
    put: "",
    says: "joint key: a holder hands over another share",
  },
  {
    file: "core/mirror/threshold/signature-wait.js",
    find: "if (rules.length === 0)\n        return undefined;",
    put: "return undefined;",
    says: "joint key: updates appear without their signatures",
  },
  {
    file: "core/mirror/threshold/signature-gate.js",
    find: "!isWaitingAt(wait, tsMs)",
    put: 'wait.kind === "indefinite" || !isWaitingAt(wait, tsMs)',
    says: "joint key: no update waits longer than a moment",
  },
];
