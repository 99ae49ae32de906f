// Builds the console as one page, with inline script and style, and a content security policy that allows no others.
import { createHash } from "node:crypto";
import { readFileSync, writeFileSync } from "node:fs";
import { fileURLToPath } from "node:url";
import { build } from "esbuild";

const root = fileURLToPath(new URL("..", import.meta.url));
const hashed = (text) => `'sha256-${createHash("sha256").update(text).digest("base64")}'`;

/** Returns the page. `plugins` can change its modules. */
export async function consoleText(shared, plugins = []) {
  const read = (name) => readFileSync(`${root}src/page/console/${name}`, "utf8");
  const [made, styled] = await Promise.all([
    build({
      ...shared,
      entryPoints: ["dist/src/page/console/main.js"],
      alias: { "node:crypto": "./dist/src/app/client/browser/crypto.js" },
      platform: "browser",
      format: "iife",
      minify: true,
      write: false,
      plugins,
    }),
    build({ entryPoints: [`${root}src/page/console/style.css`], minify: true, write: false }),
  ]);
  const [script, style] = [made, styled].map(({ outputFiles }) =>
    outputFiles[0].text.trim().replaceAll("</script", "<\\/script"),
  );
  const policy = [
    "default-src 'none'",
    `script-src ${hashed(script)}`,
    `style-src ${hashed(style)}`,
    // The hosts of a network may have any address.
    "connect-src *",
    "img-src data:",
    "base-uri 'none'",
    "form-action 'none'",
  ].join("; ");
  return read("page.html")
    .replace(
      "<title>",
      () => `<meta http-equiv="Content-Security-Policy" content="${policy}">\n<title>`,
    )
    .replace("\n<header>", () => `<style>${style}</style>\n<header>`)
    .replace("</html>", () => `<script>${script}</script>\n</html>`);
}

/** Writes the page beside the code that serves it, bundled or not. */
export async function buildConsole(shared) {
  const page = await consoleText(shared);
  for (const directory of ["dist/smalti", "dist/src/app/host/gateway/pages"])
    writeFileSync(`${root}${directory}/console.html`, page);
}
