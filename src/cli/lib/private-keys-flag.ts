import { Option } from "commander";

export interface PrivateKeysFlag {
  readonly allowPrivateKeys?: boolean;
}

/** The option of all commands that refuse to send a secret. */
export function allowPrivateKeysOption(): Option {
  return new Option(
    "--allow-private-keys",
    "allow content that contains private keys, such as test fixtures; the signing key is always refused",
  );
}
