// Subjects, their versions, and messages with a schema.

import assert from "node:assert/strict";
import { HOSTILE, eventually, node, range, scenario } from "./harness.js";

const record = (...fields) =>
  JSON.stringify({ type: "record", name: "Order", fields: [{ name: "id", type: "long" }, ...fields] });

scenario("a schema is checked, registered, compared and deleted", async (user, page) => {
  await user.open("schemas");
  await user.sees("No schemas");
  await user.open("new-schema");
  await user.field("Subject").fill(HOSTILE);
  await user.field("Schema").fill(record());
  await user.click("Register");
  await user.click("New version", "link");
  await user.field("Schema").fill(record({ name: "note", type: "string" }));
  await user.click("Check compatibility");
  await page.getByRole("alert").getByText(/note/).first().waitFor();
  await user.field("Schema").fill(record({ name: "note", type: "string", default: "", doc: HOSTILE }));
  await user.click("Check compatibility");
  await user.sees("The subject accepts this schema");
  await user.click("Register");

  await user.field("Compare with").selectOption("1");
  await page.locator("ins").getByText('"name": "note"').waitFor();
  assert.equal(await page.locator("del").count(), 0);
  assert.match(node.shell(await user.command()), /^\+.*note/m);
  await user.click("Change");
  await user.field("Level").selectOption("FULL_TRANSITIVE");
  await user.confirm("Change");
  await user.sees("Full transitive.");

  user.expected.push("404");
  await user.click("Delete");
  await user.confirm("Delete");
  await user.sees("1 version");
  await user.click("Delete");
  await user.confirm("Delete");
  await user.sees("No schemas");
});

scenario("job: check a schema", async (user, page) => {
  const fields = range(20).map((n) => ({ name: `f${n}`, type: "int" }));
  await node.http("POST", "subjects/invoices-value/versions", { schema: record(...fields) });
  await user.open("");
  await user.click("Schemas", "link");
  await user.field("Filter subjects").fill("VOICES-");
  await user.seesColumn("Subjects", "Subject", ["invoices-value"]);
  assert.equal(node.shell(`${await user.command()} --names`), "invoices-value\n");
  await user.click("invoices-value", "link");
  await user.click("New version", "link");
  const text = await user.field("Schema").inputValue();
  const withField = (field) => text.replace('"name": "f10",', `${field}},\n{"name": "f10",`);

  await user.field("Schema").fill(withField('"name": "tax", "type": "int"'));
  await user.click("Check compatibility");
  await page.getByRole("alert").getByText(/tax/).first().waitFor();
  const refused = await user.command();
  assert.throws(() => node.shell(refused), /does not accept/);

  await user.field("Schema").fill(withField('"name": "tax", "type": "int", "default": 0'));
  const register = await user.command();
  await user.click("Check compatibility");
  await user.sees("The subject accepts this schema");
  assert.match(node.shell(await user.command()), /^Compatible/);
  assert.deepEqual(await node.http("GET", "subjects/invoices-value/versions"), [1]);

  const differences = page.getByRole("table", { name: "Differences" });
  const folds = differences.getByRole("button", { name: /^Show \d+ equal lines$/ });
  await differences.locator("ins").getByText('"name": "tax"').waitFor();
  assert.deepEqual([await folds.count(), await differences.getByText('"f0"').count()], [2, 0]);
  await folds.first().click();
  await differences.getByText('"f0"').first().waitFor();
  assert.equal(await differences.getByText('"f19"').count(), 0);

  node.shell(register);
  assert.deepEqual(await node.http("GET", "subjects/invoices-value/versions"), [1, 2]);
});

scenario("versions that differ only in a reference show it, as the command does", async (user, page) => {
  const address = (...fields) => ({ schema: JSON.stringify({ type: "record", name: "Address", fields }) });
  await node.http("POST", "subjects/address/versions", address());
  await node.http("POST", "subjects/address/versions", address({ name: "zip", type: "int", default: 0 }));
  for (const version of [1, 2]) {
    await node.http("POST", "subjects/parcel/versions", {
      schema: record({ name: "to", type: "Address" }),
      references: [{ name: "Address", subject: "address", version }],
    });
  }
  await user.open("schemas/parcel?against=1");
  await page.locator("ins").getByText("Address=address@2").waitFor();
  assert.match(node.shell(await user.command()), /^\+.*Address=address@2/m);
  await user.field("Compare with").selectOption("");
  await user.sees('"Order"');
  assert.match(node.shell(await user.command()), /"Order"/);
});

scenario("the commands of the schema screens do what the screens do", async (user, page) => {
  const inDialog = () => page.getByRole("dialog").locator(".command code").textContent();
  const schema = 'syntax = "proto3";\n// It\'s a comment.\nmessage Note {\n  string text = 1;\n}';
  await user.open("new-schema");
  await user.field("Subject").fill("notes*");
  await user.field("Type").selectOption("PROTOBUF");
  await user.field("Schema").fill(schema);
  node.shell(await user.command());
  const { id } = await node.http("POST", "subjects/notes-copy/versions", { schema, schemaType: "PROTOBUF" });
  await user.open(`schemas?id=${id}`);
  await user.seesColumn("Subjects", "Subject", ["notes*", "notes-copy"]);
  assert.match(node.shell(await user.command()), /notes\* [^]*notes-copy /);
  await user.sees("cannot select by id");

  await user.click("notes*", "link");
  await user.click("Change");
  await user.field("Level").selectOption("FORWARD_TRANSITIVE");
  node.shell(await inDialog());
  assert.equal((await node.http("GET", "config/notes*")).compatibilityLevel, "FORWARD_TRANSITIVE");
  await user.confirm("Cancel");
  await user.click("Delete");
  node.shell(await inDialog());
  assert.deepEqual(await node.http("GET", "subjects?subjectPrefix=notes"), ["notes-copy"]);
});

scenario("a message is produced with a schema, and leads to it", async (user, page) => {
  node.fill("typed", []);
  await node.http("POST", "subjects/typed-value/versions", {
    schema: record({ name: "city", type: ["null", "string"] }),
  });
  await user.open("topics/typed/produce");
  assert.match(await user.field("Value").inputValue(), /"id"[^]*"city"/);
  await user.field("Value").fill('{"id": "text"}');
  user.expected.push("422");
  await user.click("Produce");
  await user.sees("does not fit typed-value");
  await user.field("Value").fill('{\n  "id": 9007199254740993,\n  "city": "Graz"\n}');
  await user.click("Produce");
  await user.sees("at offset 0");
  node.shell(await user.command());

  await user.open("topics/typed?find=40993&message=0:0");
  const shown = '{"id": 9007199254740993, "city": "Graz"}';
  await user.seesColumn("Messages", "Value", [shown, shown]);
  assert.equal(node.shell(await user.command()).match(/9007199254740993/g).length, 2);
  await user.click("Produce again", "link");
  await user.sees("the original bytes are sent");
  await user.click("Produce");
  await user.click("Show it", "link");
  await page.getByRole("link", { name: /^Avro · schema/ }).click();
  await user.click("typed", "link");
  await eventually(async () => assert.deepEqual(await user.column("Messages", "Value"), [shown, shown, shown]));
  await user.open("schemas?q=typed");
  await user.seesColumn("Subjects", "Type", ["Avro"]);
});

scenario("the form trims a subject, and reports a known, an invalid and a risky schema", async (user) => {
  const priced = (scale) =>
    record({ name: "amount", type: ["null", { type: "bytes", logicalType: "decimal", precision: 9, scale }] });
  const versions = () => node.http("GET", "subjects/prices-value/versions");
  await node.http("POST", "subjects/prices-value/versions", { schema: priced(2) });
  await user.open("new-schema");
  await user.field("Subject").fill("prices-value ");
  for (const [schema, verdict] of [
    ['"string"', "Not compatible."],
    ["{", "Not a valid schema."],
    [priced(2), "This is already version 1."],
    [priced(3), "The decimal at 'amount' has precision 9 and scale 3 in the new schema"],
  ]) {
    await user.field("Schema").fill(schema);
    await user.click("Register");
    await user.sees(verdict);
  }
  assert.deepEqual(await versions(), [1]);
  await user.click("Register anyway");
  await user.sees("2 versions");
});

scenario("a search for a number finds an Avro decimal with more digits", async (user) => {
  const amount = { name: "amount", type: { type: "bytes", logicalType: "decimal", precision: 9, scale: 2 } };
  await node.http("POST", "subjects/decimals-value/versions", { schema: record(amount) });
  node.fill("decimals", []);
  node.shell(
    "klamm produce decimals --value-subject decimals-value",
    '{"id":1,"amount":"19.90"}\n{"id":2,"amount":"19.91"}',
  );
  await user.open("topics/decimals?by=field&name=amount&find=19.9");
  await user.seesColumn("Messages", "Value", ['{"id": 1, "amount": "19.90"}']);
  assert.equal(node.shell(await user.command()), '{"id":1,"amount":"19.90"}\n');
});
