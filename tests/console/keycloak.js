// A real Keycloak on loopback, set up as `docs/sign-on.md` says. It has the methods of `provider.js`.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { rmSync } from "node:fs";
import { join } from "node:path";
import { freePort } from "./harness.js";

export class Keycloak {
  secret = "the secret:of +klamm%";
  settings = [];
  revokes = true;
  checksClientAtOnce = true;
  #base;
  #process;

  group = (name) => `/${name}`;

  async start(redirectUrl) {
    const [home, port] = [process.env.KEYCLOAK, await freePort()];
    rmSync(join(home, "data"), { recursive: true, force: true });
    const env = { ...process.env, KC_BOOTSTRAP_ADMIN_USERNAME: "admin", KC_BOOTSTRAP_ADMIN_PASSWORD: "admin" };
    const options = ["start-dev", "--http-host=127.0.0.1", `--http-port=${port}`];
    this.#process = spawn(join(home, "bin/kc.sh"), options, {
      env,
      stdio: ["ignore", "pipe", "inherit"],
      detached: true,
    });
    this.#process.stdout.resume();
    this.#base = `http://localhost:${port}`;
    this.issuer = `${this.#base}/realms/main`;
    const realm = { realm: "main", enabled: true, revokeRefreshToken: true, clients: [this.#client(redirectUrl)] };
    for (const deadline = Date.now() + 300_000; !(await this.#adminToken().catch(() => undefined));) {
      assert.ok(Date.now() < deadline && this.#process.exitCode === null, "Keycloak has not started");
      await new Promise((resolve) => setTimeout(resolve, 500));
    }
    await this.#admin("POST", "", realm);
    return this;
  }

  #client(redirectUrl) {
    const config = { "claim.name": "groups", "full.path": "true", "id.token.claim": "true" };
    return {
      clientId: "klamm",
      secret: this.secret,
      redirectUris: [redirectUrl],
      attributes: { "pkce.code.challenge.method": "S256", "oauth2.device.authorization.grant.enabled": "true" },
      protocolMappers: [
        { name: "groups", protocol: "openid-connect", protocolMapper: "oidc-group-membership-mapper", config },
      ],
    };
  }

  async #adminToken() {
    const body = new URLSearchParams({
      grant_type: "password",
      client_id: "admin-cli",
      username: "admin",
      password: "admin",
    });
    const answer = await fetch(`${this.#base}/realms/master/protocol/openid-connect/token`, { method: "POST", body });
    return (await answer.json()).access_token;
  }

  async #admin(method, path, body) {
    const headers = { authorization: `Bearer ${await this.#adminToken()}`, "content-type": "application/json" };
    const answer = await fetch(`${this.#base}/admin/realms${path}`, { method, headers, body: JSON.stringify(body) });
    const text = await answer.text();
    assert.ok(answer.ok, `${method} ${path}: ${text}`);
    return text && JSON.parse(text);
  }

  /** The first call creates the user. Later ones can only remove it from groups. */
  async setGroups(name, groups) {
    const [user] = await this.#admin("GET", `/main/users?exact=true&username=${name}`);
    if (user) {
      const joined = await this.#admin("GET", `/main/users/${user.id}/groups`);
      for (const { id } of joined.filter((it) => !groups.includes(it.name)))
        await this.#admin("DELETE", `/main/users/${user.id}/groups/${id}`);
      return;
    }
    const profile = { firstName: name, lastName: name, email: `${name}@example.org`, emailVerified: true };
    const credentials = [{ type: "password", value: "secret" }];
    await this.#admin("POST", "/main/partialImport", {
      ifResourceExists: "SKIP",
      groups: groups.map((it) => ({ name: it, path: `/${it}` })),
    });
    await this.#admin("POST", "/main/users", { username: name, enabled: true, groups, credentials, ...profile });
  }

  setLifetime(seconds) {
    return this.#admin("PUT", "/main", { accessTokenLifespan: seconds });
  }

  async logIn(page, name) {
    await page.locator("[name=username]").fill(name);
    await page.locator("[name=password]").fill("secret");
    await page.getByRole("button", { name: "Sign In" }).click();
  }

  async confirmDevice(page, url, code, name) {
    await page.goto(url);
    await page.locator("[name=device_user_code]").fill(code);
    await page.getByRole("button", { name: "Submit" }).click();
    await this.logIn(page, name);
    await page.getByRole("button", { name: "Yes" }).click();
    await page.getByText("Device Login Successful").waitFor();
  }

  async stop() {
    if (this.#process?.exitCode !== null || this.#process.signalCode !== null) return;
    process.kill(-this.#process.pid, "SIGKILL");
    await once(this.#process, "exit");
  }
}
