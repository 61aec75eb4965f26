// Mirror topics.

import assert from "node:assert/strict";
import { Broker } from "./broker.js";
import { node, scenario } from "./harness.js";

scenario("a mirror is marked with its link and lag, and takes no messages until it is promoted", async (user, page) => {
  const source = await new Broker().start();
  try {
    source.fill("mirrored", [{ value: "1" }]);
    node.shell(`klamm link create old --from ${source.address} --topics mirrored`);
    await user.open("topics");
    await user.sees("mirror of old");
    await user.open("topics/mirrored");
    await user.sees("0 messages behind");
    assert.equal(await page.getByRole("link", { name: "Produce" }).count(), 0);
    node.shell("klamm link promote old --quiet-for 0 && klamm link delete old");
    await page.getByRole("link", { name: "Produce" }).first().waitFor();
  } finally {
    await source.stop();
  }
});
