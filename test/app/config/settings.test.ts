// Tier: quick
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { parseConfig } from "../../../src/app/host/config/config.ts";

const file = 'version = 1\nrole = "reader"\n[http]\nlisten = "127.0.0.1:1"\nnames = ["stable"]\n';

describe("settings in environment variables", () => {
  test("override those of the file, whatever their type", () => {
    const environment = {
      SMALTI_HTTP_LISTEN: "[::]:80",
      SMALTI_OPINION_PHI: "10",
      SMALTI_OPINION_PUBLISH: "false",
      SMALTI_SYNC_FROM: '["http://a.example", "http://b.example"]',
      SMALTI_RETAIN_HEIGHTS: "90",
      SMALTI_SEED: "7",
      SMALTI_KILL_SECONDS: "8",
    };
    const config = parseConfig(file, "config.toml", environment);
    assert.deepEqual(
      [config.http.listen, config.http.names, config.opinion.phi, config.opinion.publish],
      ["[::]:80", ["stable"], 10, false],
    );
    assert.deepEqual(config.sync.from, ["http://a.example", "http://b.example"]);
    assert.equal(config.retain.heights, "90");
  });

  test("stay text where the file has text, whatever they look like", () => {
    for (const name of ["2026", "2026-12-01", "true", "1e3"])
      assert.equal(parseConfig(file, "config.toml", { SMALTI_STORE_DIR: name }).store.dir, name);
    const quoted = parseConfig(file, "config.toml", { SMALTI_STORE_DIR: '"my data"' });
    assert.equal(quoted.store.dir, "my data");
  });

  test("of a Kubernetes service are none of the host", () => {
    const service = {
      SMALTI_HTTP_PORT: "tcp://10.0.0.1:80",
      SMALTI_HTTP_SERVICE_HOST: "10.0.0.1",
      SMALTI_HTTP_PUBLIC_SERVICE_HOST: "10.0.0.1",
      SMALTI_HTTP_PUBLIC_PORT: "udp://10.0.0.1:80",
      SMALTI_HTTP_SERVICE_PORT_WEB: "80",
      SMALTI_HTTP_PORT_80_TCP_ADDR: "10.0.0.1",
    };
    assert.deepEqual(parseConfig(file, "config.toml", service), parseConfig(file, "config.toml"));
  });

  test("are validated like those of the file, and errors name them", () => {
    for (const [name, value, said] of [
      ["SMALTI_OPINION_PHI", "many", /opinion\.phi/],
      ["SMALTI_HTTP_LISTEN", "80", /http\.listen/],
      ["SMALTI_HTTP_PORT", "80", /http\.port/],
    ] as const)
      assert.throws(
        () => parseConfig(file, "config.toml", { [name]: value }),
        ({ message }) =>
          said.test(message) && message.includes(name) && !message.includes("config.toml"),
      );
  });

  test("may be lists with commas, or empty", () => {
    const { sync, http, opinion, log_witnesses } = parseConfig(file, "config.toml", {
      SMALTI_SYNC_FROM: "http://a.example, http://b.example",
      SMALTI_HTTP_NAMES: "",
      SMALTI_OPINION_PHI: "",
      SMALTI_LOG_WITNESSES_MIN_INTERVAL_S: "3",
    });
    assert.deepEqual(
      [sync.from, http.names, opinion, log_witnesses.min_interval_s],
      [["http://a.example", "http://b.example"], [], parseConfig(file, "config.toml").opinion, 3],
    );
  });
});
