// Logins, users, ACLs, and the console of a user with few rights.

import assert from "node:assert/strict";
import { generateKeyPairSync, sign } from "node:crypto";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { Broker } from "./broker.js";
import { HOSTILE, scenario } from "./harness.js";

const { publicKey, privateKey } = generateKeyPairSync("rsa", { modulusLength: 2048 });

function tokenOf(sub, groups) {
  const iat = Math.floor(Date.now() / 1000);
  const claims = { sub, groups, iss: "tests", aud: "klamm", iat, exp: iat + 600 };
  const signed = [{ alg: "RS256", kid: "1" }, claims]
    .map((it) => Buffer.from(JSON.stringify(it)).toString("base64url"))
    .join(".");
  return `${signed}.${sign("sha256", Buffer.from(signed), privateKey).toString("base64url")}`;
}

function start(node) {
  const keys = join(node.directory, "keys.json");
  writeFileSync(
    keys,
    JSON.stringify({ keys: [{ ...publicKey.export({ format: "jwk" }), kid: "1", alg: "RS256", use: "sig" }] }),
  );
  return node.start([
    "listeners=SASL_PLAINTEXT://127.0.0.1:0",
    "sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256,OAUTHBEARER",
    'sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required user_admin="secret";',
    `sasl.oauthbearer.jwks.endpoint.url=file://${keys}`,
    "sasl.oauthbearer.expected.audience=klamm",
    "sasl.oauthbearer.expected.issuer=tests",
    "sasl.oauthbearer.user.prefix=",
    "sasl.oauthbearer.groups.claim.name=groups",
    "authorizer.class.name=StandardAuthorizer",
    "super.users=User:admin",
    "connection.failed.authentication.delay.ms=0",
  ]);
}

async function logIn(user, name, password) {
  await user.field("User").fill(name);
  await user.field("Password").fill(password);
  await user.click("Log in");
}

async function administer(user, page) {
  await logIn(user, "admin", "wrong");
  await page.getByRole("alert").waitFor();
  await logIn(user, "admin", "secret");
  await user.click("Create user");
  await user.field("Name").fill(HOSTILE);
  await user.field("Password").fill("pä:ss");
  await user.confirm("Create user");
  await user.seesColumn("Users", "User", [HOSTILE]);
  await page.getByRole("navigation", { name: "Main" }).getByText("ACLs").click();
  for (const type of ["TOPIC", "SUBJECT", "GROUP"]) {
    await user.click("Add ACL");
    await user.field("User").fill(HOSTILE);
    await user.field("Resource").selectOption(type);
    await user.field("Name").fill("ord*");
    await user.field("Read").check();
    await user.confirm("Add ACL");
    await page.getByRole("dialog").waitFor({ state: "detached" });
  }
  await user.seesColumn("ACLs", "Resource", ["Group ord*", "Subject ord*", "Topic ord*"]);
  await page.getByRole("button", { name: "Remove the ACL" }).first().click();
  await user.confirm("Remove ACL");
  await user.seesColumn("ACLs", "Resource", ["Subject ord*", "Topic ord*"]);
  assert.deepEqual(await page.context().cookies(), []);
}

async function lookAround(user, page) {
  await logIn(user, HOSTILE, "pä:ss");
  await user.sees("You may not see this");
  await user.click("Overview", "link");
  await user.sees("You see only the topics that you may describe");
  await user.click("Topics", "link");
  await user.seesColumn("Topics", "Name", ["orders"]);
  await user.click("orders", "link");
  await user.seesColumn("Messages", "Value", ["visible"]);
  assert.equal(await page.getByRole("link", { name: "Produce" }).count(), 0);
  await user.click("Configs", "link");
  await user.sees("lacks the permission DESCRIBE_CONFIGS on topic orders");
}

scenario("an administrator creates a user, who sees only what the rules allow", async (user, page) => {
  const node = new Broker();
  try {
    await start(node);
    const admin = "--user admin --mechanism PLAIN";
    node.shell(`klamm topic create orders salaries ${admin} && echo visible | klamm produce orders ${admin}`);
    user.expected.push("401", "403");
    await user.open("users", node.url);
    await administer(user, page);
    assert.match(node.shell(await user.command()), /ord\*/);
    await user.click("Log out");
    await page.getByRole("heading", { name: "Log in" }).waitFor();
    await lookAround(user, page);

    await user.click("Log out");
    await user.click("Token");
    await user.page.getByRole("textbox", { name: "Token" }).fill(tokenOf("admin"));
    await user.click("Log in");
    await user.click("Users", "link");
    node.password = tokenOf("admin");
    await user.seesColumn("Users", "User", [HOSTILE]);
    assert.ok(node.shell(await user.command()).includes("onerror"));
    await user.click(`Delete ${HOSTILE}`);
    await user.confirm("Delete user");
    await user.sees("No users");
    await page.goto("about:blank");
  } finally {
    await node.stop();
  }
});

scenario("a rule for a group applies to its members, who see their groups", async (user, page) => {
  const node = new Broker();
  try {
    await start(node);
    node.shell("klamm topic create orders salaries --user admin --mechanism PLAIN");
    user.expected.push("401", "403");
    await user.open("acls", node.url);
    await logIn(user, "admin", "secret");
    await user.click("Add ACL");
    await user.field("User").fill("Group:sales team");
    await user.field("Name").fill("orders");
    await user.field("Read").check();
    assert.match(await user.dialogCommand(), /allow 'Group:sales team' read/);
    await user.confirm("Add ACL");
    await user.seesColumn("ACLs", "User", ["Group:sales team"]);
    await user.click("Log out");

    await user.click("Token");
    await user.page.getByRole("textbox", { name: "Token" }).fill(tokenOf("ann", ["sales team", HOSTILE]));
    await user.click("Log in");
    await user.goTo("Topics");
    await user.seesColumn("Topics", "Name", ["orders"]);
    await user.click("Your account");
    const groups = await page.getByRole("list", { name: "Your groups" }).getByRole("listitem").allTextContents();
    assert.deepEqual(groups, [`Group:${HOSTILE}`, "Group:sales team"]);
    await page.goto("about:blank");
  } finally {
    await node.stop();
  }
});

scenario(
  "a new tab is logged in, no lasting storage has the password, and logging out ends all tabs",
  async (user, page) => {
    const node = new Broker();
    try {
      await node.startSecure();
      user.expected.push("401");
      await user.open("", node.url);
      await logIn(user, "admin", node.password);
      await user.sees("Nodes up");

      const second = await user.newTab();
      await second.open("users", node.url);
      await second.seesColumn("Users", "User", ["adminyou"]);
      await page.reload();
      await user.sees("Nodes up");
      const lasting = JSON.stringify(await page.context().storageState({ indexedDB: true }));
      for (const secret of [node.password, btoa(`admin:${node.password}`)])
        assert.ok(!lasting.includes(secret), lasting);
      assert.deepEqual(await page.context().cookies(), []);

      // This tab does not see the logout, because it shows another page meanwhile.
      const away = await user.newTab();
      await away.open("", node.url);
      await away.sees("Nodes up");
      await away.page.goto("about:blank");
      await second.click("Log out");
      await away.page.goBack();
      for (const tab of [user, second, away]) await tab.page.getByRole("heading", { name: "Log in" }).waitFor();

      await logIn(second, "admin", node.password);
      await user.sees("Nodes up");
      await Promise.all([second.page.close(), away.page.close(), page.goto("about:blank")]);
      const alone = await user.newTab();
      await alone.open("", node.url);
      await alone.page.getByRole("heading", { name: "Log in" }).waitFor();
    } finally {
      await node.stop();
    }
  },
);

/** `ann` has the password `first`, and may write to `orders`. `admin(words)` runs a command. */
function withAnn(name, body) {
  scenario(name, async (user, page) => {
    const node = new Broker();
    try {
      await start(node);
      const admin = (words, input) => node.shell(`klamm ${words} --user admin --mechanism PLAIN`, input);
      const setPassword = (password) =>
        fetch(`${node.url}console/api/user?name=ann`, {
          method: "PUT",
          body: JSON.stringify(password),
          headers: { authorization: `Basic ${btoa("admin:secret")}`, "content-type": "application/json" },
        });
      await setPassword("first");
      admin("topic create orders");
      admin("acl allow ann write orders");
      user.expected.push("401", "403");
      await user.open("topics/orders/produce", node.url);
      await logIn(user, "ann", "first");
      await user.field("Value").waitFor();
      await body({ user, page, admin, setPassword });
      await page.goto("about:blank");
    } finally {
      await node.stop();
    }
  });
}

withAnn("a user whose password was changed reads why, and keeps her draft", async ({ user, setPassword }) => {
  await user.field("Value").fill("my draft");
  await setPassword("second");
  await user.sees("no longer accepts your password");
  await logIn(user, "ann", "second");
  assert.equal(await user.field("Value").inputValue(), "my draft");
});

withAnn("lists say what permissions hide, and a new permission needs no reload", async ({ user, page, admin }) => {
  await user.goTo("Consumer groups");
  await user.sees("Only groups that you may describe are listed");
  await user.goTo("Events");
  await user.sees("You may not see this");
  assert.doesNotMatch(await page.locator("main").innerText(), /`/);
  admin("acl allow ann describe --cluster");
  await user.sees("are left out, including their deletions");

  admin("produce orders", "readable");
  await user.goTo("Topics");
  await user.click("orders", "link");
  await user.sees("You may not see this");
  admin("acl allow ann read orders");
  await user.seesColumn("Messages", "Value", ["readable"]);
});

withAnn(
  "changing one's own password warns first, shows it afterwards and keeps the login",
  async ({ user, page, admin }) => {
    admin("acl allow ann alter --cluster");
    await user.goTo("Users");
    await user.click("Change the password of ann");
    await user.sees("This is your own user");
    const password = await user.field("Password").inputValue();
    await user.field("Close the connections that use an earlier password").check();
    await user.confirm("Change password");
    await user.sees("You stay logged in here");
    assert.equal(await user.field("Password").inputValue(), password);
    await user.confirm("Close");
    await page.reload();
    await user.seesColumn("Users", "User", ["annyou"]);
  },
);
