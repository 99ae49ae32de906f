// Preloaded into a command: writes the time of its first connection to descriptor 3.
import { subscribe, unsubscribe } from "node:diagnostics_channel";
import { writeSync } from "node:fs";

function onSocket(): void {
  unsubscribe("net.client.socket", onSocket);
  writeSync(3, String(Date.now()));
}

subscribe("net.client.socket", onSocket);
