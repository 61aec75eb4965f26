// A real Dex on loopback, set up as `docs/sign-on.md` says. It has the methods of `provider.js`.

import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { eventually, freePort } from "./harness.js";

/** The bcrypt hash of "password". */
const HASH = "$2a$10$2b2cU8CPhOTaGrs1HRQuAueS7JTT5ZHsHSzYiFPm1leZck7Mc8T4W";

async function end(child) {
  if (child?.kill("SIGKILL")) await once(child, "exit");
}

export class Dex {
  secret = "the secret:of +klamm%";
  settings = ["console.oidc.scopes=openid,profile,groups,offline_access"];
  revokes = false;
  checksClientAtOnce = false;
  #groups = new Map();
  #lifetime = 300;
  #directory;
  #redirectUrl;
  #process;
  #etcd;
  #etcdUrl;
  #restarted = Promise.resolve();

  group = (name) => name;

  async start(redirectUrl) {
    this.#directory = mkdtempSync(join(tmpdir(), "klamm-dex-"));
    this.#redirectUrl = redirectUrl;
    this.issuer = `http://localhost:${await freePort()}`;
    // With SQLite or in memory, Dex 2.46 deadlocks when it renews a login.
    this.#etcdUrl = `http://127.0.0.1:${await freePort()}`;
    const urls = ["--listen-client-urls", "--advertise-client-urls"].map((it) => `${it}=${this.#etcdUrl}`);
    const peers = `--listen-peer-urls=http://127.0.0.1:${await freePort()}`;
    this.#etcd = spawn("etcd", [...urls, peers], { cwd: this.#directory, stdio: "ignore" });
    await eventually(() => fetch(`${this.#etcdUrl}/health`));
    await this.#restart();
    return this;
  }

  #config() {
    const account = ([name, groups]) => ({
      email: `${name}@example.org`,
      hash: HASH,
      username: name,
      preferredUsername: name,
      userID: name,
      groups,
    });
    return {
      issuer: this.issuer,
      storage: { type: "etcd", config: { endpoints: [this.#etcdUrl] } },
      web: { http: `127.0.0.1:${new URL(this.issuer).port}` },
      expiry: { idTokens: `${this.#lifetime}s` },
      oauth2: { skipApprovalScreen: true },
      staticClients: [
        { id: "klamm", name: "klamm", secret: this.secret, redirectURIs: [this.#redirectUrl, "/device/callback"] },
      ],
      enablePasswordDB: true,
      staticPasswords: [...this.#groups].map(account),
    };
  }

  /** Dex reads its accounts only at its start. Logins survive in etcd. */
  #restart() {
    return (this.#restarted = this.#restarted.then(async () => {
      await end(this.#process);
      const file = join(this.#directory, "config.json");
      writeFileSync(file, JSON.stringify(this.#config()));
      const env = { ...process.env, DEX_EXPAND_ENV: "false" };
      this.#process = spawn(process.env.DEX, ["serve", file], { env, stdio: "ignore" });
      await eventually(() => fetch(`${this.issuer}/healthz`));
    }));
  }

  setGroups(name, groups) {
    this.#groups.set(name, groups);
    return this.#restart();
  }

  setLifetime(seconds) {
    this.#lifetime = seconds;
    return this.#restart();
  }

  async logIn(page, name) {
    await page.locator("[name=login]").fill(`${name}@example.org`);
    await page.locator("[name=password]").fill("password");
    await page.getByRole("button", { name: "Login" }).click();
  }

  async confirmDevice(page, url, code, name) {
    await page.goto(url);
    await page.locator("[name=user_code]").fill(code);
    await page.getByRole("button", { name: "Submit" }).click();
    await this.logIn(page, name);
    await page.getByText("Login Successful").waitFor();
  }

  async stop() {
    await end(this.#process);
    await end(this.#etcd);
    if (this.#directory) rmSync(this.#directory, { recursive: true, force: true });
  }
}
