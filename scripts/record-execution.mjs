// Freezes what a release executes, for test/core/mirror/frozen-execution.test.ts: node scripts/record-execution.mjs RELEASE.
// RELEASE is a name in test/support/frozen/releases.ts. Run `npm run build` first. The script builds the release from
// git. That build records the histories that it is the first to support and that have no recording yet. It then executes
// the recordings of earlier releases, and the script fails if it computes anything else. The newest release also
// records its constants.
import { existsSync, writeFileSync } from "node:fs";
import { constantsFileOf, constantsOf } from "../dist/test/support/frozen/constants.js";
import { histories } from "../dist/test/support/frozen/histories.js";
import {
  readIndex,
  readRecording,
  writeIndex,
  writeRecording,
} from "../dist/test/support/frozen/recordings.js";
import { loadEngine, recorderOf, releases } from "../dist/test/support/frozen/releases.js";
import { fingerprintsOf, firstDifference } from "../dist/test/support/frozen/replay.js";
import { buildRelease } from "../dist/test/support/hosts/released.js";

const release = releases.find(({ name }) => name === process.argv[2]);
if (release === undefined || process.argv.length > 3) {
  const names = releases.map(({ name }) => name).join("|");
  console.error(`usage: node scripts/record-execution.mjs ${names}`);
  process.exit(2);
}
const index = new Map(readIndex());

async function record(engine) {
  for (const { name, generate } of histories.filter((one) => recorderOf(one) === release)) {
    if (index.has(name)) continue;
    const history = generate();
    writeRecording(name, { ...history, fingerprints: await fingerprintsOf(engine, history) });
    writeIndex(index.set(name, [release.name]));
    console.log(`recorded ${name}: ${history.steps.length} steps`);
  }
}

async function confirm(engine) {
  for (const [name, agreeing] of index) {
    const recorder = releases.findIndex((one) => one.name === agreeing[0]);
    if (recorder > releases.indexOf(release)) continue;
    const difference = await firstDifference(engine, readRecording(name)).catch(String);
    if (difference !== undefined) {
      console.error(`${name}: ${release.name} differs from ${agreeing[0]} at ${difference}`);
      process.exitCode = 1;
    } else if (!agreeing.includes(release.name))
      writeIndex(index.set(name, [...agreeing, release.name]));
  }
}

const built = await buildRelease(release.commit);
try {
  const engine = await loadEngine(release, built.directory);
  await record(engine);
  await confirm(engine);
  const constantsFile = constantsFileOf(release.name);
  if (release === releases.at(-1) && !existsSync(constantsFile)) {
    const constants = await constantsOf(built.directory, release.protocol);
    writeFileSync(constantsFile, `${JSON.stringify(constants, undefined, 2)}\n`);
  }
} finally {
  await built.remove();
}
