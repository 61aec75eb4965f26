// Runs tests in a browser, and fails them on any error or policy violation there.

import assert from "node:assert/strict";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createServer } from "node:net";
import { after, test } from "node:test";
import { chromium } from "playwright-core";
import { Broker } from "./broker.js";

const PATIENCE = 20_000;
const FLAGS = [
  "--disable-gpu",
  "--disable-quic",
  "--no-first-run",
  "--disable-background-networking",
  "--disable-component-update",
  "--disable-sync",
];

/** Markup, quotes for the shell and for CSV, and characters that have a meaning in addresses. */
export const HOSTILE = `-<img src=x onerror="alert(1)">'$(touch owned)*/../?a=1&b#%zz,ü`;

const browser = await chromium.launch({ executablePath: process.env.CHROMIUM, args: FLAGS });
const viewport = { width: 1280, height: 800 };
const context = await browser.newContext({
  viewport,
  timezoneId: "Europe/Vienna",
  reducedMotion: "reduce",
  // A secured node has an authority of its own.
  ignoreHTTPSErrors: true,
});
context.setDefaultTimeout(PATIENCE);
const page = await context.newPage();

/** The node that tests share. The console must not need the REST proxy. */
export const node = await new Broker().start(["rest.proxy.enable=false"]);

after(() => Promise.all([browser.close(), node.stop()]));

export const range = (length) => Array.from({ length }, (_, at) => at);

/** Repeats a check until it passes. */
export async function eventually(check, patience = PATIENCE) {
  for (const deadline = Date.now() + patience; ;) {
    try {
      return await check();
    } catch (error) {
      if (Date.now() > deadline) throw error;
      await new Promise((resolve) => setTimeout(resolve, 40));
    }
  }
}

/** What a user does and sees. Controls are found by the names that screen readers announce. */
class User {
  /** The HTTP errors that the test provokes. */
  expected = [];

  constructor(page) {
    this.page = page;
  }

  open = (hash, base = node.url) => this.page.goto(`${base}#/${hash}`);
  field = (name) => this.page.getByLabel(name, { exact: true });
  click = (name, role = "button") => this.page.getByRole(role, { name, exact: true }).click();
  confirm = (name) => this.page.getByRole("dialog").getByRole("button", { name, exact: true }).click();
  sees = (text) => this.page.getByText(text).filter({ visible: true }).first().waitFor();
  command = () => this.page.locator("main > .command code").textContent();
  dialogCommand = () => this.page.locator("dialog > .command code").textContent();
  dialogCloses = () => this.page.getByRole("dialog").waitFor({ state: "detached" });
  goTo = (name) => this.page.getByRole("navigation", { name: "Main" }).getByRole("link", { name, exact: true }).click();
  newTab = async () => new User(await context.newPage());

  async download(format) {
    const [file] = await Promise.all([this.page.waitForEvent("download"), this.click(`Download as ${format}`)]);
    return { name: file.suggestedFilename(), text: readFileSync(await file.path(), "utf8") };
  }

  /** Whether all of an element is in the window, and no other one covers it. */
  canSee = (locator) =>
    locator.evaluate((element) => {
      const { left, right, top, bottom } = element.getBoundingClientRect();
      const ends = [
        [left + 6, top + 2],
        [right - 6, bottom - 2],
      ];
      return ends.every(([x, y]) => element.contains(document.elementFromPoint(x, y)));
    });

  /** Waits for the text of a large number, with its note. */
  seesFigure = (name, text) =>
    eventually(async () => {
      const figure = this.page.locator(".figures > div", { has: this.page.getByText(name, { exact: true }) });
      assert.equal((await figure.locator("dd").innerText()).replace("\n", " "), text);
    });

  async column(table, title) {
    const cells = (element, title) => {
      const at = [...element.tHead.rows[0].cells].findIndex((it) => it.textContent === title);
      return [...element.tBodies[0].rows].filter((row) => row.cells[at]).map((row) => row.cells[at].textContent);
    };
    return this.page.getByRole("table", { name: table, exact: true }).evaluate(cells, title);
  }

  seesColumn = (table, title, texts) =>
    eventually(async () => assert.deepEqual(await this.column(table, title), texts));
}

/** Tests share one page, because starting another takes longer than most of them. */
export function scenario(name, body) {
  test(name, async () => {
    const user = new User(page);
    const problems = [];
    page.on("pageerror", (error) => problems.push(error.stack));
    page.on("dialog", (dialog) => (problems.push(`a dialog: ${dialog.message()}`), dialog.dismiss()));
    page.on("console", (line) => {
      const status = line.text().match(/^Failed to load resource.*?(\d{3}|net::)/)?.[1];
      const isProblem = ["error", "warning"].includes(line.type()) && !user.expected.includes(status);
      if (isProblem) problems.push(`${line.text()} ${line.location().url}`);
    });
    try {
      await body(user, page);
    } catch (error) {
      const shown = (await page.locator("body").innerText()).replace(/\s+/g, " ").slice(0, 1500);
      throw new Error(`${error.stack}\n${problems.join("\n")}\nThe page shows: ${shown}`);
    } finally {
      await page.unrouteAll({ behavior: "ignoreErrors" });
      await Promise.all(context.pages().map((tab) => tab !== page && tab.close()));
      await page.goto("about:blank");
      await page.setViewportSize(viewport);
      for (const event of ["pageerror", "dialog", "console"]) page.removeAllListeners(event);
    }
    assert.deepEqual(problems, []);
  });
}

/** The body of a scenario that needs a node of its own. `body` gets the node first. */
export function withNode(body, settings) {
  return async (user, page) => {
    const own = new Broker();
    try {
      await body(await own.start(settings), user, page);
      await page.unrouteAll({ behavior: "ignoreErrors" });
      await page.goto("about:blank");
    } finally {
      await own.stop();
    }
  };
}

export async function freePort() {
  const server = createServer().listen(0, "127.0.0.1");
  await once(server, "listening");
  const { port } = server.address();
  await new Promise((resolve) => server.close(resolve));
  return port;
}
