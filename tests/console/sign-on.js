// Single sign-on in the console and with `klamm login`: three nodes behind a proxy with a prefix, and a provider.

import assert from "node:assert/strict";
import { once } from "node:events";
import { statSync } from "node:fs";
import { createServer, request as forward } from "node:http";
import { join } from "node:path";
import { buffer } from "node:stream/consumers";
import { after } from "node:test";
import { Broker } from "./broker.js";
import { Dex } from "./dex.js";
import { eventually, range, scenario } from "./harness.js";
import { Keycloak } from "./keycloak.js";
import { OidcProvider } from "./provider.js";

const ADMIN = "--user admin --mechanism PLAIN";
const BUTTON = "Log in with your company account";

const provider = process.env.KEYCLOAK ? new Keycloak() : process.env.DEX ? new Dex() : new OidcProvider();
const nodes = range(3).map(() => new Broker());
/** The steps that the pages have sent, each with its answer. */
const steps = [];
const count = (step) => steps.filter((it) => it.step === step).length;
let turn = 0;

/** Sends each request to the next node that accepts it. */
const proxy = createServer({ maxHeaderSize: 128 << 10 }, async (request, response) => {
  const body = await buffer(request).catch(() => "");
  const send = (index) =>
    new Promise((resolve) => {
      const url = nodes[index % nodes.length].url + request.url.replace(/^\/(kafka\/)?/, "");
      const options = { method: request.method, headers: request.headers, agent: false };
      forward(url, options, resolve)
        .on("error", () => resolve())
        .end(body);
    });
  const first = turn++;
  const answer = (await send(first)) ?? (await send(first + 1));
  const content = answer && (await buffer(answer).catch(() => undefined));
  if (!content) return response.writeHead(502).end();
  if (request.url.endsWith("/sign-on") && request.method === "POST")
    steps.push({ ...JSON.parse(body), ...JSON.parse(content) });
  response.writeHead(answer.statusCode, answer.headers).end(content);
});
let url;

const settings = () => [
  "listeners=SASL_PLAINTEXT://127.0.0.1:0",
  "sasl.enabled.mechanisms=PLAIN,OAUTHBEARER",
  'sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required user_admin="secret";',
  "authorizer.class.name=StandardAuthorizer",
  "super.users=User:admin",
  "cluster.secret=the-secret-of-these-tests",
  "connection.failed.authentication.delay.ms=0",
  `sasl.oauthbearer.expected.issuer=${provider.issuer}`,
  "sasl.oauthbearer.expected.audience=klamm",
  "sasl.oauthbearer.sub.claim.name=preferred_username",
  "sasl.oauthbearer.user.prefix=sso:",
  "sasl.oauthbearer.groups.claim.name=groups",
  "console.oidc.client.id=klamm",
  `console.oidc.client.secret=${provider.secret}`,
  `console.oidc.redirect.url=${url}`,
  ...provider.settings,
];

async function start() {
  await once(proxy.listen(0, "127.0.0.1"), "listening");
  url = `http://127.0.0.1:${proxy.address().port}/kafka/`;
  await provider.start(url);
  await nodes[0].start(settings());
  for (const node of nodes.slice(1)) await node.start(settings(), ["--join", nodes[0].address]);
  const admin = (line) => nodes[0].shell(`${line} ${ADMIN}`);
  await eventually(() => admin("klamm topic create payments-eu salaries --replication-factor 3 --if-not-exists"));
  admin("echo invoice | klamm produce payments-eu");
  admin(`klamm acl allow Group:${provider.group("payments")} read,write 'payments-*' --subject 'payments-*'`);
  await eventually(() => assert.match(nodes.map((it) => it.said).join(), /any one may fail/));
}

let started;
after(() =>
  Promise.all([proxy.close(), proxy.closeAllConnections(), provider.stop(), ...nodes.map((it) => it.stop())]),
);

/** The scenarios share the cluster. The last two kill a node and stop the provider. */
function signOn(name, body) {
  scenario(`sign-on: ${name}`, async (user, page) => {
    await (started ??= start());
    await page.context().clearCookies();
    user.expected.push("401", "403", "404");
    await body(user, page);
  });
}

/** A new tab, because the shared one would keep the login of an earlier scenario. */
async function logIn(first, name, groups, view = "topics") {
  await provider.setGroups(name, groups);
  const user = await first.newTab();
  await user.open(view, url);
  await user.click(BUTTON);
  await provider.logIn(user.page, name);
  await user.sees(`sso:${name}`);
  return user;
}

/** Runs in a page, as if its token had expired while the machine slept. */
function expire() {
  const key = `klamm.login:${location.pathname}`;
  const login = JSON.parse(sessionStorage.getItem(key));
  if (login) sessionStorage.setItem(key, JSON.stringify({ ...login, renewAt: 0, expiresAt: 0 }));
}

/** Logs the profile `name` in, at the first node. */
async function logInCommand(user, name, groups) {
  await provider.setGroups(name, groups);
  const login = nodes[0].background(`exec klamm login --profile ${name} -b ${nodes[0].address}`);
  let said = "";
  login.child.stderr.on("data", (text) => (said += text));
  const [, address, code] = await eventually(
    () => said.match(/Open (\S+) and enter the code (\S+)\n/) ?? assert.fail(said),
  );
  steps.push({ code });
  await provider.confirmDevice((await user.newTab()).page, address, code, name);
  assert.match((await login).stdout, new RegExp(`^Logged in as sso:${name}, with ${groups.length} group`));
  return async (line) => (await nodes[0].background(line.replace("LOGIN", `--profile ${name}`))).stdout;
}

signOn("a link to a message survives the login, and the user has the rights of 200 groups", async (first) => {
  const groups = ["payments", ...range(199).map((it) => `a-team-with-a-name-of-the-usual-length-${it}`)];
  const user = await logIn(first, "admin", groups, "topics/payments-eu?message=0%3A0");
  assert.equal(user.page.url(), `${url}#/topics/payments-eu?message=0%3A0`);
  await user.sees("invoice");
  await user.open("topics", url);
  // The provider's admin is not the super user.
  await user.seesColumn("Topics", "Name", ["payments-eu"]);
  await user.click("How commands authenticate");
  assert.match(await user.dialogCommand(), /^klamm login .*--profile work/);
  const lasting = JSON.stringify((await user.page.context().storageState({ indexedDB: true })).origins);
  const { id_token, refresh_token } = steps.at(-1);
  assert.ok(!lasting.includes(id_token) && !lasting.includes(refresh_token));
  assert.deepEqual(await user.page.context().cookies(url), []);
});

signOn("an answer that this tab did not ask for is not used, and nothing redirects", async (user, page) => {
  const before = steps.length;
  await page.goto(`${url}?code=of-an-attacker&state=guessed`);
  await user.sees("This sign-on did not begin in this tab");
  assert.deepEqual([page.url(), steps.length], [url, before]);
});

signOn("a wrong config is named", async (user) => {
  await user.open("", nodes[0].url);
  await user.click(BUTTON);
  await user.sees(`but console.oidc.redirect.url is ${url}`);
  const wrong = [
    [
      `sasl.oauthbearer.expected.issuer=${provider.issuer}/`,
      "start_browser",
      /but sasl.oauthbearer.expected.issuer is/,
    ],
    ["console.oidc.redirect.url=http://127.0.0.1:1/", "start_browser", /register it there.*console.oidc.redirect.url/],
    ["console.oidc.client.secret=wrong", "start_device", /console.oidc.client.secret/],
  ];
  for (const [setting, step, message] of provider.checksClientAtOnce ? wrong : wrong.slice(0, 1)) {
    const node = new Broker();
    try {
      await node.start([...settings(), setting]);
      await assert.rejects(node.http("POST", "console/api/sign-on", { step }), message);
    } finally {
      await node.stop();
    }
  }
});

signOn("a removed member loses its rights, in the console and in a running command", async (first) => {
  await provider.setLifetime(10);
  const user = await logIn(first, "bob", ["payments"]);
  await first.page.context().clearCookies();
  const run = await logInCommand(first, "carol", ["payments"]);
  const tokens = join(nodes[0].directory, ".config/klamm/carol.tokens");
  assert.equal(statSync(tokens).mode & 0o777, 0o600);
  const consumer = run("exec klamm consume payments-eu --from-beginning LOGIN").catch((error) => error);

  // Many commands at once renew the login, and none of them spends a refresh token twice.
  const written = new Set();
  await eventually(async () => {
    await Promise.all(range(3).map(() => run("klamm schema list LOGIN")));
    assert.equal(written.add(await run(`jq .received_at ${tokens}`)).size, 3);
  }, 60_000);
  assert.equal(await Promise.race([consumer, "running"]), "running");

  await Promise.all([provider.setGroups("bob", []), provider.setGroups("carol", [])]);
  assert.match((await consumer).stderr, /TOPIC_AUTHORIZATION_FAILED/);
  await eventually(async () => {
    await user.page.reload();
    await user.sees("sso:bob");
    await user.click("Your account");
    assert.match(await user.page.getByRole("dialog").innerText(), /with no groups/);
  });
  await assert.rejects(run(`rm ${tokens} && klamm whoami LOGIN`), /run 'klamm login --profile carol'/);
  await provider.setLifetime(300);
});

signOn("logging out revokes the login at the provider", async (first) => {
  const renew = (refresh_token) => nodes[0].http("POST", "console/api/sign-on", { step: "renew", refresh_token });
  const user = await logIn(first, "grace", ["payments"]);
  const ofConsole = steps.at(-1).refresh_token;
  await user.click("Log out");
  await user.sees(BUTTON);
  await eventually(() => assert.equal(count("log_out"), 1));
  assert.equal(steps.at(-1).is_revoked, provider.revokes);

  await first.page.context().clearCookies();
  const run = await logInCommand(first, "heidi", ["payments"]);
  const ofCommand = JSON.parse(await run("jq .refresh_token .config/klamm/heidi.tokens"));
  assert.equal(/cannot revoke tokens/.test(await run("klamm logout LOGIN 2>&1")), !provider.revokes);
  await assert.rejects(run("klamm whoami LOGIN"), /run 'klamm login --profile heidi'/);
  for (const token of [ofConsole, ofCommand])
    await (provider.revokes ? assert.rejects(renew(token), /invalid_grant/) : renew(token));
});

signOn("three tabs and a command survive ten renewals and a killed node", async (first) => {
  const tabs = [await logIn(first, "dave", ["payments"]), await first.newTab(), await first.newTab()];
  for (const tab of tabs.slice(1)) await tab.open("topics", url);
  for (const tab of tabs) await tab.sees("sso:dave");
  // Another user logs in at the provider. Clearing the cookies ends no session there.
  await first.page.context().clearCookies();
  const run = await logInCommand(first, "erin", ["payments"]);
  const tokens = ".config/klamm/erin.tokens";
  const [logins, renewals] = [count("redeem"), count("renew")];

  // It runs before the page, so that all tabs want to renew at once.
  for (const tab of tabs) await tab.page.addInitScript(expire);
  for (const round of range(10)) {
    if (round === 5) await nodes[0].kill();
    await Promise.all(tabs.map((tab) => tab.page.reload()));
    for (const tab of tabs) await tab.sees("sso:dave");
    await run(`jq '.renew_at = 0 | .expires_at = 0' ${tokens} > new && mv new ${tokens}`);
    assert.match(await run(`klamm whoami LOGIN -b ${nodes[1].address}`), /sso:erin/);
  }
  assert.equal(count("redeem"), logins);
  assert.ok(count("renew") >= renewals + 10);
  assert.deepEqual(
    steps.filter((it) => it.step === "renew" && it.error_code),
    [],
  );
  await tabs[1].click("Log out");
  for (const tab of tabs) await tab.sees(BUTTON);
});

signOn("passwords and valid tokens work while the provider is down, and no log has a secret", async (first) => {
  const user = await logIn(first, "frank", ["payments"]);
  await user.sees("payments-eu");
  await provider.stop();
  await user.page.reload();
  await user.sees("payments-eu");
  user.expected.push("502", "503");
  await user.page.evaluate(expire);
  await user.page.reload();
  await user.sees("Your login has expired, and cannot be renewed");
  await user.sees(BUTTON);
  await user.field("User").fill("admin");
  await user.field("Password").fill("secret");
  await user.click("Log in");
  await user.sees("salaries");
  await assert.rejects(nodes[1].background(`klamm login --profile late -b ${nodes[1].address}`), /the provider/);

  const said =
    nodes.map((it) => it.said).join() + nodes[1].shell(`klamm cluster events ${ADMIN}; klamm doctor ${ADMIN}; true`);
  const secrets = steps.flatMap((it) => [it.code, it.verifier, it.id_token, it.refresh_token]).filter(Boolean);
  assert.ok(secrets.length > 20);
  assert.deepEqual(
    [provider.secret, ...secrets].filter((it) => said.includes(it)),
    [],
  );
});
