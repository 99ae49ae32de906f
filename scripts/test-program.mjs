// The program of one test process.
import { pathToFileURL } from "node:url";

/**
 * Returns a program that runs test files. It creates `endMark` only if they have all loaded, all hooks have run, and
 * the event loop is empty. Node reports success also after `process.exit(0)`, or if a hook never settles.
 */
export const programFor = (files, endMark) => `
  import { writeFileSync } from "node:fs";
  import { after, describe } from "node:test";
  let hooksHaveRun = false;
  let isIdle = false;
  process.on("beforeExit", () => { isIdle = true; });
  process.on("exit", () => { if (hooksHaveRun && isIdle) writeFileSync(${JSON.stringify(endMark)}, ""); });
  ${files.map((file) => `await import(${JSON.stringify(pathToFileURL(file))});`).join("\n")}
  // A process can hang forever if its last test ends while V8 still compiles some of it (nodejs/node#54918).
  after(() => new Promise((done) => setTimeout(done, 300)));
  // A mocked clock that outlasts its test can hang the later files of the process.
  after(() => { if (Date.now.mock || performance.now.mock) throw new Error("a clock stays mocked"); });
  after(() => { hooksHaveRun = true; });
  // Hooks run only after a test or suite, and the earlier ones may have ended already.
  describe("end of the process", () => {});
`;
