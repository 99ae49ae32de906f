// Tier: quick
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { formatLogLine } from "../../../src/app/host/telemetry/log.ts";

const esc = String.fromCharCode(27);
const timeMs = Date.UTC(2026, 0, 2, 12, 4, 10, 7);
const line = (facts: object): string =>
  JSON.stringify({ level: 30, time: timeMs, name: "w0", ...facts });

describe("log lines for people", () => {
  test("time, host, level, message and facts", () => {
    const facts = { height: 7, peer: "w1", reason: "no link since 12:04", msg: "update finished" };
    assert.equal(
      formatLogLine(line(facts), false),
      '12:04:10.007 w0 info  update finished height=7 peer=w1 reason="no link since 12:04"\n',
    );
  });

  test("levels stand in one column, and only those that need attention have a colour", () => {
    const starts = [20, 30, 40, 50].map((level) => formatLogLine(line({ level, msg: "x" }), true));
    const coloured = starts.map((text) => /\[3\dm(\w+)/.exec(text)?.[1]);
    assert.deepEqual(coloured, [undefined, undefined, "warn", "error"]);
    const plain = [20, 30, 40, 50].map((level) => formatLogLine(line({ level, msg: "x" }), false));
    assert.deepEqual(new Set(plain.map((text) => text.indexOf(" x"))).size, 1);
    assert.ok(!plain.join("").includes(esc));
  });

  test("text of other hosts moves no cursor, starts no line and adds no fact", () => {
    const hostile = [
      `${esc}[2J`,
      `${esc}[31m`,
      "a\nb",
      "a\r",
      "\u009b8m",
      "gnp\u202e.exe",
      "x level=error",
      'x" y="z',
    ];
    for (const text of hostile)
      for (const facts of [
        { msg: "said", reason: text },
        { msg: text },
        { msg: "said", [text]: 1 },
        { msg: "said", name: text },
        { msg: "said", list: [text] },
      ]) {
        const shown = formatLogLine(line(facts), false);
        assert.match(shown, /^[^\p{Cc}\p{Cf}]*\n$/u, JSON.stringify(shown));
      }
    assert.match(
      formatLogLine(line({ msg: "said", peer: "x level=error" }), false),
      / peer="x level=error"\n$/,
    );
  });
});
