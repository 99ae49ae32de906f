// Draws the pictures of docs/background and docs/concepts from the simulation: six situations, an epoch change, designs
// that fail, the propagation of an update, and a network that is prevented from deciding.
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import {
  attempts,
  drawAttempt,
  drawEpoch,
  drawSpread,
  runFlp,
  runSituation,
  situations,
} from "../dist/sim/index.js";

const directory = fileURLToPath(new URL("../docs/background", import.meta.url));
const concepts = join(directory, "..", "concepts");
for (const situation of situations) {
  const { svg } = await runSituation(situation);
  const file = join(directory, `situation-${situation.number}.svg`);
  writeFileSync(file, svg);
  console.log(`${file}: ${situation.title}`);
}
const epoch = join(concepts, "epoch.svg");
writeFileSync(epoch, await drawEpoch());
console.log(`${epoch}: an epoch change`);
for (const attempt of attempts) {
  const file = join(directory, `attempt-${attempt.number}.svg`);
  writeFileSync(file, drawAttempt(attempt));
  console.log(`${file}: ${attempt.design}`);
}
const spread = join(concepts, "spread.svg");
writeFileSync(spread, await drawSpread());
console.log(`${spread}: one update reaches 64 readers`);
const flp = join(directory, "flp.svg");
writeFileSync(flp, (await runFlp("pbft")).svg);
console.log(`${flp}: nothing is lost, and nothing is decided`);
