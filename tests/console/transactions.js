// Messages of open and aborted transactions, and live lists whose rows become wrong.

import assert from "node:assert/strict";
import { scenario, withNode } from "./harness.js";
import { beginTransaction } from "./transactional.js";

const SETTINGS = ["transaction.state.log.num.partitions=1"];

scenario(
  "aborted and open messages are marked in the list, behind a link and in downloads",
  withNode(async (node, user, page) => {
    node.fill("payments", []);
    await (await beginTransaction(node, "a", "payments", "undone")).abort();
    await beginTransaction(node, "a", "payments", "waiting");
    await (await beginTransaction(node, "b", "payments", "paid")).commit();
    await user.open("topics/payments", node.url);
    await user.sees("5 messages");
    await page.reload();
    await user.sees("No committed messages");
    await user.sees("Messages of aborted transactions are hidden. An open transaction holds back");
    await user.click("Show them");
    await user.seesColumn("Messages", "Value", ["paid", "waiting", "undone"]);
    await user.seesColumn("Messages", "Transaction", ["committed", "open", "aborted"]);

    const json = (await user.download("JSON")).text;
    assert.deepEqual(
      JSON.parse(json).map((it) => it.transaction),
      ["committed", "open", "aborted"],
    );
    node.fill("copy", []);
    node.shell("klamm produce copy --input json", json);
    const csv = (await user.download("CSV")).text.trimEnd().split("\r\n");
    assert.deepEqual(
      csv.map((it) => it.split(",")[4]),
      ["transaction", "committed", "open", "aborted"],
    );

    await user.open("topics/payments?message=0:0", node.url);
    await user.sees("Its transaction was aborted");
  }, SETTINGS),
);

scenario(
  "a live list follows the end of a transaction",
  withNode(async (node, user, page) => {
    node.fill("payments", []);
    const first = await beginTransaction(node, "a", "payments", "first");
    await user.open("topics/payments?live=1", node.url);
    await user.sees("An open transaction holds back");
    await first.commit();
    await user.seesColumn("Messages", "Value", ["first"]);
    await page.getByText("An open transaction holds back").waitFor({ state: "detached" });

    const second = await beginTransaction(node, "a", "payments", "second");
    await user.open("topics/payments?live=1&uncommitted=1&message=0:2", node.url);
    await user.seesColumn("Messages", "Transaction", ["open", "committed"]);
    await user.sees("Its transaction is still open");
    await second.abort();
    await user.seesColumn("Messages", "Transaction", ["aborted", "committed"]);
    await user.sees("Its transaction was aborted");
  }, SETTINGS),
);

scenario(
  "a list starts again when its topic is deleted and created",
  withNode(async (node, user) => {
    user.expected.push("404");
    node.fill("reborn", [{ value: "a" }, { value: "b" }]);
    for (const [view, value] of [
      ["?live=1", "c"],
      ["", "d"],
    ]) {
      await user.open(`topics/reborn${view}`, node.url);
      await user.page.getByRole("table", { name: "Messages" }).waitFor();
      node.shell("klamm topic delete reborn");
      node.fill("reborn", [{ value }]);
      await user.seesColumn("Messages", "Value", [value]);
    }
  }),
);
