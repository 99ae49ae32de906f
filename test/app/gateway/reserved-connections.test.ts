// Tier: quick
import assert from "node:assert/strict";
import { EventEmitter } from "node:events";
import { test } from "node:test";
import {
  reserveConnections,
  WriterOrigins,
} from "../../../src/app/host/gateway/limits/connections.ts";
import { Outflow } from "../../../src/app/host/gateway/limits/outflow.ts";

const [stranger, writer] = ["192.0.2.1", "192.0.2.2"];

function oneWriter(): WriterOrigins {
  const writers = new WriterOrigins();
  writers.set(1, writer);
  return writers;
}

test("a flood of connections leaves sixteen for each writer, and a writer gets no more", () => {
  const server = Object.assign(new EventEmitter(), { maxConnections: 20 });
  reserveConnections(server as never, oneWriter());
  const accepted = (remoteAddress: string, count: number): EventEmitter[] =>
    Array.from({ length: count }, () => {
      let isOpen = true;
      const destroy = (): void => {
        isOpen = false;
      };
      const socket = Object.assign(new EventEmitter(), { remoteAddress, destroy });
      server.emit("connection", socket);
      return isOpen ? [socket] : [];
    }).flat();
  const flood = accepted(stranger, 30);
  const own = accepted(writer, 30);
  assert.deepEqual([flood.length, own.length], [4, 16]);
  own[0]?.emit("close");
  assert.deepEqual([accepted(stranger, 5).length, accepted(writer, 5).length], [0, 1]);
  flood[0]?.emit("close");
  assert.equal(accepted(stranger, 5).length, 1);
});

test("a writer gets eight large responses when all slots are taken", () => {
  const outflow = new Outflow(2, () => 0, oneWriter());
  const isAdmitted = (ip: string): boolean => outflow.enter(ip, () => undefined) !== undefined;
  const admitted = [stranger, writer].map((ip) => Array(20).fill(ip).filter(isAdmitted).length);
  assert.deepEqual(admitted, [2, 8]);
});
