// A node in a process of its own, and the ways to reach it without a browser.

import assert from "node:assert/strict";
import { execFile, execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync, symlinkSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";

const SETTINGS = [
  "offsets.topic.num.partitions=1",
  "share.coordinator.state.topic.num.partitions=1",
  "group.initial.rebalance.delay.ms=0",
];

export class Broker {
  #children = [];
  directory = mkdtempSync(join(tmpdir(), "klamm-console-"));

  /** What `shell` answers when a command asks for the password. */
  password = "secret";

  /** What the node has printed. */
  said = "";

  /** `settings` override the listener, too. */
  async start(settings = [], options = []) {
    const all = ["listeners=PLAINTEXT://127.0.0.1:0", ...settings];
    [, this.address] = await this.#serve(all, options, /bootstrap\.servers=(127\.0\.0\.1:\d+)\D/);
    this.url = `http://${this.address}/`;
    return this;
  }

  /** With `--secure`. `password` is then that of `admin`, and the profile `secure` exists. */
  async startSecure() {
    await this.#serve([], ["--secure", "--listen", "127.0.0.1:0"], /Ctrl-C/);
    const profile = readFileSync(join(this.directory, ".config/klamm/secure.toml"), "utf8");
    const value = (key) => JSON.parse(profile.match(new RegExp(`^${key} = (.*)`, "m"))[1]);
    this.address = value("bootstrap-server");
    this.password = value("password");
    this.url = `https://${this.address}/`;
    return this;
  }

  /** Resolves with the match of `ready` in the node's output. */
  #serve(settings, options, ready) {
    symlinkSync(process.env.KLAMM, join(this.directory, "klamm"));
    const all = [...SETTINGS, ...settings].flatMap((it) => ["--set", it]);
    const node = this.#spawn(["serve", "--data", join(this.directory, "data"), ...options, ...all]);
    return new Promise((resolve, reject) => {
      const listen = (text) => {
        this.said += text;
        const found = this.said.match(ready);
        if (found) resolve(found);
      };
      node.stdout.on("data", listen);
      node.stderr.on("data", listen);
      node.on("exit", () => reject(new Error(`the node has stopped:\n${this.said}`)));
    });
  }

  #spawn(words) {
    const env = { PATH: process.env.PATH, HOME: this.directory };
    const child = spawn(process.env.KLAMM, words, { cwd: this.directory, env });
    this.#children.push(child);
    return child;
  }

  async stop() {
    const running = this.#children.filter((it) => it.exitCode === null && it.signalCode === null);
    await Promise.all(running.map((it) => (it.kill("SIGKILL"), once(it, "exit"))));
    rmSync(this.directory, { recursive: true, force: true });
  }

  #shellOptions() {
    const env = {
      PATH: `${this.directory}:${process.env.PATH}`,
      KLAMM_BOOTSTRAP_SERVER: this.address,
      KLAMM_PASSWORD: this.password,
      HOME: this.directory,
    };
    return { cwd: this.directory, env, encoding: "utf8", timeout: 30_000 };
  }

  /** Runs a line in bash, as a user who pastes it does. */
  shell(line, input = "") {
    return execFileSync("bash", ["-c", line], { ...this.#shellOptions(), input, stdio: "pipe" });
  }

  /** The same for a command that needs a server in this process. The promise has the process as `child`. */
  background(line) {
    const running = promisify(execFile)("bash", ["-c", line], { ...this.#shellOptions(), timeout: 120_000 });
    this.#children.push(running.child);
    return running;
  }

  /** Kills only the node. */
  async kill() {
    this.#children[0].kill("SIGKILL");
    await once(this.#children[0], "exit");
  }

  /** Sends a signal only to the node. */
  signal(name) {
    this.#children[0].kill(name);
  }

  /** Starts a consumer that runs until it is killed. */
  consumer(...words) {
    const child = this.#spawn(["consume", "--bootstrap-server", this.address, ...words]);
    child.stdout.resume();
    return child;
  }

  /** Creates a topic with records in the format of `klamm produce --input json`. */
  fill(topic, records, partitions = 1) {
    this.shell(`klamm topic create ${topic} --partitions ${partitions}`);
    this.produce(topic, records);
  }

  produce(topic, records) {
    this.shell(`klamm produce ${topic} --input json`, records.map((it) => JSON.stringify(it)).join("\n"));
  }

  records(topic) {
    const lines = this.shell(`klamm consume ${topic} --from-beginning --exit-at-end --output json`);
    return lines
      .split("\n")
      .filter(Boolean)
      .map((it) => JSON.parse(it));
  }

  /** The committed offsets of a group, in the order of its partitions. */
  offsets(group) {
    const [described] = JSON.parse(this.shell(`klamm group describe ${group} --output json`));
    return described.offsets.map((it) => it.current_offset);
  }

  async http(method, path, body) {
    const answer = await fetch(this.url + path, {
      method,
      body: JSON.stringify(body),
      headers: { "content-type": "application/json" },
    });
    const text = await answer.text();
    assert.ok(answer.ok, text);
    return text && JSON.parse(text);
  }
}
