/** Version of this program, as `smalti --version` prints it. */
export const version = "0.4.0";
