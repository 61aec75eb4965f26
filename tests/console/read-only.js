// A console with `console.read.only` offers no change.

import assert from "node:assert/strict";
import { eventually, scenario, withNode } from "./harness.js";

const CHANGES = /^(Create|Produce|Delete|Empty|Add|Skip one|Reset( offsets$| \S+:\d)|Send all|Save)/;

scenario(
  "a read-only console says so, and has no control that changes something",
  withNode(
    async (node, user, page) => {
      node.fill("jobs", [{ value: "a" }, { value: "b" }]);
      node.shell(`klamm group reset-offsets billing --topic jobs --to-earliest --execute &&
        klamm user create alice &&
        klamm topic create dlq.jobs --config errors.deadletterqueue.group.enable=true &&
        klamm config alter --group workers --config errors.deadletterqueue.topic.name=dlq.jobs &&
        klamm consume jobs --share-group workers --from-beginning --reject --max-messages 1`);
      await eventually(() => assert.equal(node.records("dlq.jobs").length, 1));
      for (const [screen, text] of [
        ["", "1 dead letter in dlq.jobs"],
        ["topics", "dlq.jobs"],
        ["new-topic", "This console is read-only"],
        ["topics/jobs/partitions", "End offset"],
        ["topics/jobs/settings", "retention.ms"],
        ["groups/billing", "Committed"],
        ["groups/billing/reset", "First"],
        ["queues/workers/dead-letters", /^waiting$/],
        ["users", "alice"],
      ]) {
        await user.open(screen, node.url);
        await user.sees(text);
        await user.sees(/^Read-only$/);
        const names = await page
          .locator("main .button, main input:enabled:not([type=search], [type=checkbox])")
          .evaluateAll((all) => all.map((it) => (it.matches("input") ? "Save" : (it.ariaLabel ?? it.textContent))));
        assert.deepEqual(
          names.filter((it) => CHANGES.test(it)),
          [],
          screen,
        );
      }
    },
    ["console.read.only=true"],
  ),
);
