// Import this first: it replaces the platform of this process, for all code that is loaded afterwards.
import { replaceCompression } from "./compression.ts";
import { replaceFiles } from "./files.ts";
import { replaceProcess } from "./process.ts";
import { rememberSignatures } from "./signatures.ts";
import { replaceNetwork } from "./sockets.ts";
import { replaceTime } from "./time.ts";

replaceTime();
replaceFiles();
replaceCompression();
replaceNetwork();
replaceProcess();
rememberSignatures();
