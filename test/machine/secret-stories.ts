// Plays one story about stuck, lost or exposed secrets in simulated time, as a process of its own: secret-stories.js NAME
import "./install.ts";
import { allCommands } from "../../src/cli/command-table.ts";
import { World } from "../walk/world.ts";
import { simulated } from "./ground.ts";
import * as blames from "./stories/blames.ts";
import * as committees from "./stories/committees.ts";
import * as embargoes from "./stories/embargoes.ts";
import * as replays from "./stories/replays.ts";
import * as signing from "./stories/signing.ts";

const stories = { ...blames, ...committees, ...embargoes, ...replays, ...signing };
const name = process.argv[2] as keyof typeof stories;

// Loading a module takes real time, in which the simulated one would go on.
await Promise.all([
  ...allCommands.map(({ load }) => load()),
  import("../../src/app/client/changes/own-signatures.ts"),
  import("../../src/app/client/changes/linked-signatures.ts"),
  import("../../src/cli/trees/signing-obstacles.ts"),
  import("../../src/cli/lib/failure.ts"),
]);
const failure = await simulated.play(1, async () => {
  const version = {
    complaint: { protocol: 1 },
    framed: { protocol: 4 },
    replayedRevocation: { protocol: 4 },
    inventedReports: { protocol: 4 },
  }[name as string];
  const world = await World.start(
    { seed: 1, consensus: "dag", writers: name === "growth" ? 1 : 4, ...version },
    simulated,
  );
  return stories[name](world)
    .catch((error: unknown) => (error instanceof Error ? error.stack : String(error)))
    .finally(() => world.close());
});
if (failure !== undefined) process.stderr.write(`${failure}\n`);
process.exit(failure === undefined ? 0 : 1);
