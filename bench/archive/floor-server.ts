// The least that a Node process can do for a request: it answers whatever arrives with the same bytes. With a file as
// its argument, it first reads from that file, off the event loop as a host does. It prints its port.
import { open } from "node:fs/promises";
import { type AddressInfo, createServer } from "node:net";
import { printLine } from "../../src/cli/lib/output.ts";

const bodyBytes = 200;
const head = `HTTP/1.1 200 OK\r\nContent-Length: ${bodyBytes}\r\n\r\n`;
const response = Buffer.from(head + "x".repeat(bodyBytes));
const [, , path] = process.argv;
const file = path === undefined ? undefined : await open(path);

const server = createServer({ noDelay: true }, (socket) => {
  socket.on("error", () => socket.destroy());
  socket.on("data", async () => {
    if (file !== undefined) await file.read(Buffer.allocUnsafe(bodyBytes), 0, bodyBytes, 0);
    socket.write(response);
  });
});
server.listen(0, "127.0.0.1", () => printLine(String((server.address() as AddressInfo).port)));
