import { type RunningNode, startNode } from "../../src/app/host/node/index.ts";
import { freePorts } from "../../src/app/host/setup/ports.ts";
import { startTestNetwork } from "../../testing/network/index.ts";
import { smalti } from "../support/hosts/net.ts";
import { backup } from "./steps/backup.ts";
import type { Ground, WalkHost } from "./world.ts";

function hostOf(of: Pick<WalkHost, "name" | "url" | "home">): WalkHost {
  let node: RunningNode | undefined;
  return {
    ...of,
    get isRunning(): boolean {
      return node !== undefined;
    },
    start: async () => {
      node = await startNode(of.home);
    },
    kill: async () => {
      await node?.stop();
      node = undefined;
    },
  };
}

/** This machine: real sockets, disks and time, and commands as processes. */
export const real: Ground = {
  play: (_, story) => story(),
  found: startTestNetwork,
  ports: freePorts,
  host: hostOf,
  run: smalti,
  backup,
  quietMs: 1500,
};
