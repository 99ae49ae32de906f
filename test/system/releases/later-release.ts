// The command line of a release that does not exist yet: it supports one more protocol version, with the same rules.
import { protocolVersions } from "../../../src/core/base/index.ts";

Object.assign(protocolVersions, { newest: protocolVersions.newest + 1, newestSince: "9.0.0" });
await import("../../../src/cli/main.ts");
