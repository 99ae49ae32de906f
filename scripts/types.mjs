// Bundles the declarations of what users import (dist/types), with the types of other packages inside: programs then
// compile whatever else is installed, also without `skipLibCheck`.
import { rmSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { rollup } from "rollup";
import { dts } from "rollup-plugin-dts";

const root = fileURLToPath(new URL("..", import.meta.url));
const out = join(root, "dist", "types");
const built = (path) => join(root, "dist", path);

const bundle = await rollup({
  input: {
    index: built("src/index.d.ts"),
    client: built("src/app/client/browser/index.d.ts"),
    conformance: built("testing/conformance/index.d.ts"),
    testing: built("testing/network/index.d.ts"),
  },
  // Node's own types come with `@types/node`, which every program for Node has.
  external: /^node:/,
  plugins: [dts({ includeExternal: ["valibot"] })],
  onwarn: (warning, warn) => {
    // Types that no entry point exports stay private on purpose.
    if (!/references private shared type/.test(warning.message)) warn(warning);
  },
});
rmSync(out, { recursive: true, force: true });
await bundle.write({ dir: out, chunkFileNames: "[name].ts" });
await bundle.close();
