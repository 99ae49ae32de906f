import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { loadGenesis } from "../../src/app/host/config/index.ts";
import { createTestnet } from "../../src/app/host/setup/index.ts";
import { Ed25519Verifier } from "../../src/core/crypto/index.ts";
import { backup } from "../walk/steps/backup.ts";
import type { Ground } from "../walk/world.ts";
import { fillDisk, repairDisks, unmount } from "./disk-faults.ts";
import { play } from "./events.ts";
import { copyStores, cutOff, MachineHost, newDisks, setClock, smalti, terminate } from "./hosts.ts";
import { obstruct } from "./obstruction.ts";
import { favour, newNetwork, newPort } from "./sockets.ts";
import { resetSourceLiar, sourceLiar } from "./source-liar.ts";
import { resetTap, tap } from "./tap.ts";
import { begin } from "./time.ts";

/** Hosts that could not continue, and why. */
const failures: string[] = [];
const onFailure = (why: string): void => void failures.push(why);

/** A machine in simulated time. */
export const simulated: Ground = {
  play: (seed, story) => {
    begin(seed);
    newNetwork();
    newDisks();
    repairDisks();
    resetTap();
    resetSourceLiar();
    obstruct(undefined);
    return play(story);
  },
  failures,
  found: async ({ liars, ...options }) => {
    failures.length = 0;
    const directory = await mkdtemp(join(tmpdir(), "smalti-machine-"));
    const firstPort = (await simulated.ports(3 * options.writers + 2 * options.readers))[0] ?? 0;
    const testnet = await createTestnet({
      directory,
      ...options,
      firstPort,
      logLevel: "silent",
      embargoes: true,
      jointKeys: true,
      liars: new Map(Object.entries(liars)),
    });
    const hosts = testnet.hosts.map(
      ({ name, http: url, home }) => new MachineHost({ name, url, home }, onFailure),
    );
    await Promise.all(hosts.map((host) => host.start()));
    return {
      trust: {
        network: await loadGenesis(testnet.genesisFile),
        verifier: new Ed25519Verifier(),
      },
      ...testnet,
      hosts,
      close: async () => {
        for (const host of hosts) await host.kill();
        await rm(directory, { recursive: true, force: true });
      },
    };
  },
  ports: (count) => Promise.resolve(Array.from({ length: count }, newPort)),
  host: (of) => new MachineHost(of, onFailure),
  quietMs: 60_000,
  setClock,
  disks: { fill: fillDisk, unmount },
  cutOff,
  favour,
  tap,
  sourceLiar,
  obstruct,
  terminate,
  backup: async (home) => {
    const [restore, putBack] = [await backup(home), copyStores(join(home, "data"))];
    return async () => {
      await restore();
      putBack();
    };
  },
  run: (args, { home, ...options }) =>
    smalti(
      args,
      {
        ...process.env,
        NO_COLOR: "1",
        SMALTI_STATE: join(home, "state"),
        SMALTI_HOME: home,
      },
      options,
    ),
};
