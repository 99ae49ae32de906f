import { appendFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { freePorts } from "../../../src/app/host/setup/ports.ts";
import { HostProcess, type Net, smalti } from "./net.ts";

/** Creates a new host that asks to become a writer. Returns it, not started, with the file of its request. */
export async function joinerOf(
  net: Net,
  name: string,
  {
    from,
    genesis = net.testnet.genesisFile,
    label = [],
    config = "",
  }: {
    readonly from: string;
    readonly genesis?: string;
    readonly label?: readonly string[];
    readonly config?: string;
  },
): Promise<{ readonly host: HostProcess; readonly request: string }> {
  const home = join(net.directory, name);
  const [link = 0, http = 0, admin = 0] = await freePorts(3);
  const at = `127.0.0.1:${http}`;
  const asked = await smalti([
    ...["init", "--home", home, "--moniker", name, "--genesis", genesis],
    ...["--join", from, "--listen", at, "--net", `127.0.0.1:${link}`],
    ...label.flatMap((one) => ["--label", one]),
    ...["-o", "json"],
  ]);
  if (asked.code !== 0) throw new Error(`smalti init --join: ${asked.stderr}`);
  const request = join(net.directory, `${name}.join`);
  await writeFile(request, asked.stdout);
  const more = `\n[admin]\nlisten = "127.0.0.1:${admin}"\n${config}`;
  await appendFile(join(home, "config", "config.toml"), more);
  const urls = { http: `http://${at}`, admin: `http://127.0.0.1:${admin}` };
  return { host: new HostProcess({ name, role: "writer", home, ...urls }), request };
}
