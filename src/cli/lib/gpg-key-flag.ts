import { Option } from "commander";

/** For commands that may change the indices of a repository. */
export const gpgKeyOption = (): Option =>
  new Option(
    "--gpg-key <key>",
    "GnuPG key that signs the indices, if the repository uses one (default: SMALTI_GPG_KEY)",
  );
