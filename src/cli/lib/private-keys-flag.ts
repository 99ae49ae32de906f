import { Option } from "commander";

export interface PrivateKeysFlag {
  readonly allowPrivateKeys?: boolean;
}

/** The option of all commands that refuse to send a secret. */
export function allowPrivateKeysOption(): Option {
  return new Option(
    "--allow-private-keys",
    "send private keys that are meant to be public, such as test fixtures; never the key that signs",
  );
}
