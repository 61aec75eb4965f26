// An identity provider on loopback: npm's oidc-provider. `keycloak.js` and `dex.js` have the same methods.

import { generateKeyPairSync } from "node:crypto";
import { once } from "node:events";
import { createServer } from "node:http";
import { text } from "node:stream/consumers";
import Provider from "oidc-provider";

/** The pages that come with the library load fonts from another host. */
const page = (ctx, body) => Object.assign(ctx, { type: "html", body: `<!doctype html><title>Provider</title>${body}` });
const form = (ctx, fields) => page(ctx, `${fields}<button form="${fields.match(/id="(.*?)"/)[1]}">Continue</button>`);

export class OidcProvider {
  secret = "the secret:of +klamm%";
  /** The configs that only this provider needs. */
  settings = [];
  /** Whether it has an endpoint that revokes tokens. */
  revokes = true;
  /** Whether it rejects a wrong redirect URL or secret before the user has logged in. */
  checksClientAtOnce = true;
  #groups = new Map();
  #lifetime = 300;
  #server = createServer();

  /** The name of a group in a token. */
  group = (name) => name;

  async start(redirectUrl) {
    await once(this.#server.listen(0, "127.0.0.1"), "listening");
    // Another site than the console, as in production.
    this.issuer = `http://localhost:${this.#server.address().port}`;
    const key = generateKeyPairSync("rsa", { modulusLength: 2048 }).privateKey.export({ format: "jwk" });
    const grant_types = ["authorization_code", "refresh_token", "urn:ietf:params:oauth:grant-type:device_code"];
    const provider = new Provider(this.issuer, {
      clients: [{ client_id: "klamm", client_secret: this.secret, redirect_uris: [redirectUrl], grant_types }],
      jwks: { keys: [key] },
      cookies: { keys: ["a key for tests"] },
      claims: { openid: ["sub"], profile: ["preferred_username", "groups"] },
      conformIdTokenClaims: false,
      findAccount: (_, name) => ({
        accountId: name,
        claims: () => ({ sub: name, preferred_username: name, groups: this.#groups.get(name) }),
      }),
      pkce: { required: () => true },
      issueRefreshToken: () => true,
      // It ends the whole session if a refresh token is used twice.
      rotateRefreshToken: true,
      ttl: {
        ...Object.fromEntries(
          ["AccessToken", "DeviceCode", "Grant", "Interaction", "RefreshToken", "Session"].map((it) => [it, 600]),
        ),
        IdToken: () => this.#lifetime,
      },
      renderError: (ctx, out) => void page(ctx, out.error),
      features: {
        devInteractions: { enabled: false },
        revocation: { enabled: true },
        deviceFlow: {
          enabled: true,
          userCodeInputSource: (ctx, fields) => void form(ctx, fields),
          userCodeConfirmSource: (ctx, fields) => void form(ctx, `<p>Is this your device?</p>${fields}`),
          successSource: (ctx) => void page(ctx, "Done"),
        },
      },
    });
    const answer = provider.callback();
    this.#server.on("request", (request, response) =>
      request.url.startsWith("/interaction/") ? this.#interact(provider, request, response) : answer(request, response),
    );
    return this;
  }

  async #interact(provider, request, response) {
    if (request.method === "GET") {
      response.setHeader("content-type", "text/html");
      return response.end('<!doctype html><form method="post"><input name="username"><button>Sign In</button></form>');
    }
    const accountId = new URLSearchParams(await text(request)).get("username");
    const grant = new provider.Grant({ accountId, clientId: "klamm" });
    grant.addOIDCScope("openid profile");
    await provider.interactionFinished(request, response, {
      login: { accountId },
      consent: { grantId: await grant.save() },
    });
  }

  setGroups(name, groups) {
    this.#groups.set(name, groups);
  }

  setLifetime(seconds) {
    this.#lifetime = seconds;
  }

  /** `page` shows the provider's form. */
  async logIn(page, name) {
    await page.locator("[name=username]").fill(name);
    await page.getByRole("button", { name: "Sign In" }).click();
  }

  async confirmDevice(page, url, code, name) {
    await page.goto(url);
    await page.locator("[name=user_code]").fill(code);
    await page.getByRole("button").click();
    await page.getByText("Is this your device?").waitFor();
    await page.getByRole("button").click();
    await this.logIn(page, name);
    await page.getByText("Done").waitFor();
  }

  async stop() {
    this.#server.closeAllConnections();
    await new Promise((resolve) => this.#server.close(resolve));
  }
}
