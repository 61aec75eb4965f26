// The console makes the checks of `klamm acl`, and its commands change the same rules.

import assert from "node:assert/strict";
import { Broker } from "./broker.js";
import { scenario, withNode } from "./harness.js";

const SETTINGS = ["authorizer.class.name=StandardAuthorizer", "super.users=User:ANONYMOUS"];

scenario("a rule that denies nothing needs a confirmation, and a removal keeps similar rules", async (user, page) => {
  const node = await new Broker().start(SETTINGS);
  try {
    user.expected.push("409");
    node.shell("klamm acl allow bob read '*-pii' && klamm acl deny bob read '*-pii' --from 10.0.0.1 --yes");
    await user.open("acls", node.url);
    await user.click("Add ACL");
    await user.field("User").fill("bob");
    await user.field("Permission").selectOption("DENY");
    await user.field("Name").fill("*-pii");
    await user.field("Read").check();
    await user.confirm("Add ACL");
    await user.sees("ACLs support only whole names");
    await user.field("Continue anyway").check();
    const command = () => page.getByRole("dialog").locator(".command code").textContent();
    assert.match(await command(), / --yes/);
    await user.confirm("Add ACL");
    await user.seesColumn("ACLs", "Permission", ["Allow", "Deny", "Deny"]);

    await page.getByRole("button", { name: "Remove the ACL" }).nth(1).click();
    node.shell(await command());
    await page.reload();
    await user.seesColumn("ACLs", "Permission", ["Allow", "Deny"]);
    await user.seesColumn("ACLs", "From", ["Any address", "10.0.0.1"]);

    const rule = { principal: "User:zoe", permission: "ALLOW", operation: "READ", host: "*", resource_type: "TOPIC" };
    const body = JSON.stringify([{ ...rule, resource_name: "pay*", pattern_type: "LITERAL" }]);
    await page.request.post(new URL("console/api/acls", node.url).href, {
      data: body,
      headers: { "content-type": "application/json" },
    });
    await page.reload();
    await user.sees("a whole name, not a prefix");
    await page.getByRole("button", { name: "Remove the ACL" }).last().click();
    await user.sees("Remove this ACL?");
    assert.equal(await page.getByRole("dialog").locator(".command").count(), 0);
    await page.goto("about:blank");
  } finally {
    await node.stop();
  }
});

scenario(
  "the rules of a user are matched exactly, and differ by their host also on a phone",
  withNode(async (node, user, page) => {
    node.shell(`klamm user create al && klamm acl allow alice write orders &&
      klamm acl allow al read orders --from 10.0.0.1 && klamm acl allow al read orders --from 10.0.0.2`);
    await page.setViewportSize({ width: 400, height: 800 });
    await user.open("users", node.url);
    await page.getByRole("row", { name: /al/ }).getByRole("link", { name: "ACLs" }).click();
    await user.seesColumn("ACLs", "User", ["al", "al"]);
    assert.doesNotMatch(node.shell(await user.command()), /alice/);
    assert.ok(await user.canSee(page.getByText("10.0.0.2")));
    await user.click("Remove the ACL: Allow al Read on topic orders from 10.0.0.2");
    await page.getByRole("dialog").getByText("10.0.0.2", { exact: true }).waitFor();
    await user.confirm("Remove ACL");
    await user.seesColumn("ACLs", "From", ["10.0.0.1"]);
    await page.locator("main:focus").waitFor();

    await user.click("Add ACL");
    await user.field("User").fill("alice");
    await user.field("Name").fill("orders");
    await user.field("Write").check();
    await user.confirm("Add ACL");
    await user.sees("This ACL already exists");
  }, SETTINGS),
);
