// People, keepers, private spaces and invites in the dashboard, in Chromium.

import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";

import { localFile, startProxy } from "./dashboard-proxy.mjs";
import { MARKUP, visit } from "./dashboard-support.mjs";
import { eventually, folder, launch, startNode } from "./support.mjs";

const panel = (title) => `section[aria-label^="${title}"]`;
const row = (title) => `${panel(title)} tbody tr`;
const PERSON = "This node's person";

/** Starts a node, and opens a tab on its People page. */
async function start(t, browser, options) {
  const node = await startNode(t, options);
  const proxy = await startProxy(node.api, (path) => (path === "/" ? undefined : localFile(path)));
  t.after(proxy.close);
  const tab = await visit(browser, `${proxy.url}#/people`);
  const { page } = tab;
  // A hidden tab asks nothing.
  const go = (address) => page.bringToFront().then(() => tab.go(address));
  const text = (selector) => eventually(() => page.$eval(selector, (one) => one.innerText));
  const submit = async (title, fields, button) => {
    for (const [name, value] of Object.entries(fields)) {
      const field = await page.waitForSelector(`${panel(title)} [name=${name}]`);
      await field.evaluate((field, value) => {
        field.value = value;
        field.dispatchEvent(new Event("change"));
      }, value);
    }
    await tab.click(button);
  };
  const openDiary = async () => {
    await go("spaces");
    await tab.shows(row("Spaces"), "diary", "private");
    await page.locator(`${row("Spaces")} a::-p-text(diary)`).click();
  };
  return { ...tab, node, go, text, submit, openDiary };
}

async function create({ laptop }) {
  await laptop.go("people");
  await laptop.isSound("no person");
  await laptop.submit("Create a person", { name: "Ada", device: "laptop" }, "Create");
  const words = (await laptop.text(".words")).replaceAll("\n", " ");
  assert.equal(words.split(" ").length, 12);
  await laptop.go("spaces");
  await laptop.submit("Create a space", { name: "diary", access: "private" }, "Create");
  await laptop.shows("h1", "diary", "private");
  await laptop.go("people");
  await laptop.shows(panel("Recovery words"), "can't be shown again");
  await laptop.shows(row(PERSON), "diary", "admin");
  await laptop.isSound("words");
  await laptop.page.locator("[type=checkbox]").click();
  await laptop.click("Hide the words");
  await laptop.page.waitForSelector(".words", { hidden: true });
  return words;
}

async function link(tabs, words) {
  const { laptop, server } = tabs;
  await laptop.submit("Link", { words: "слова" }, "Link a device");
  await laptop.shows(".outcome.bad", "a to z");
  for (const [name, kind] of Object.entries({ server: "keeper", phone: "device" })) {
    await laptop.submit("Link", { words }, `Link a ${kind}`);
    await laptop.shows(".secret", `new ${kind}`, "Copy");
    const code = await laptop.text(".secret code");
    await tabs[name].go("people");
    await tabs[name].submit("Join", { code, name }, `Join as a ${kind}`);
    await tabs[name].shows("[role=status]", `Joined as a ${kind}.`);
    await laptop.go("people");
    await laptop.shows(row(PERSON), name, kind, "online");
  }
  await laptop.shows(`${panel(PERSON)} .command`, "/ip4/127.0.0.1/");
  await laptop.isSound("person");
  await server.openDiary();
  await server.shows(panel("Contents"), "stores this space and can't read it");
  await server.isSound("kept space");
}

async function invite({ laptop, friend }) {
  await friend.node.aether("person", "create", MARKUP, "--name", "desktop");
  await laptop.openDiary();
  await laptop.click("Make an invite");
  await laptop.shows(row("Invites"), "reader", "in 7 d");
  await laptop.page.locator(`${row("Invites")} button`).click();
  await laptop.shows(panel("Invites"), "No invite is open");
  await laptop.submit("Invites", { role: "writer", hours: "24" }, "Make an invite");
  await laptop.shows(row("Invites"), "writer", "in 24 h");
  await laptop.shows(row("Replicas"), "Ada (laptop)");
  await laptop.isSound("invite");
  const ticket = await laptop.text(".secret code");
  await friend.go("spaces");
  await friend.isSound("adding a space");
  await friend.submit("Join", { ticket }, "Join");
  await friend.shows(row("Members"), MARKUP, "writer");
  assert.equal(await friend.page.$(`${row("Members")} button, ${panel("Invites")}`), null);
}

async function recover({ tablet, laptop }, words) {
  await laptop.go("people");
  const addresses = await laptop.text(`${panel(PERSON)} .command code`);
  await tablet.go("people");
  await tablet.submit("Recover", { words, addresses, name: "tablet" }, "Recover");
  await tablet.shows(row("Report"), "diary", "recovered");
  await tablet.click("Remove laptop");
  await tablet.submit(PERSON, { words }, "Remove for good");
  await tablet.shows(row("Report"), "diary", "removed", MARKUP);
  await tablet.shows(row(PERSON), "laptop", "removed");
  await tablet.isSound("report");
  await laptop.node.kill();
}

async function expel({ tablet, friend }, words) {
  const { id } = await friend.node.json("person", "show");
  const file = join(folder({ words }), "words");
  await tablet.node.aether("space", "grant", "diary", id, "admin", "--words-file", file);
  await tablet.openDiary();
  await tablet.shows(row("Members"), MARKUP, "admin");
  await tablet.click(`Expel ${MARKUP}`);
  await tablet.isSound("members");
  await tablet.submit("Members", { words }, "Expel");
  await tablet.shows(row("Members"), "desktop", "expelled");
}

async function stopKeeping({ server }) {
  await server.go("people");
  await server.click("Stop keeping Ada");
  await server.isSound("keeper");
  await server.click("Stop and delete");
  await server.shows(panel("People that"), "nobody's keeper");
  server.node.child.kill();
}

async function force({ tablet }, words) {
  await tablet.go("people");
  await tablet.shows(row(PERSON), "server", "offline");
  await tablet.click("Remove phone");
  assert.equal(await tablet.page.$("[name=force]"), null);
  await tablet.submit(PERSON, { words }, "Remove for good");
  await tablet.shows(".confirm", "can't sync", "lost for good");
  await tablet.isSound("force");
  await tablet.click("Force the removal");
  await tablet.shows(row("Report"), "diary", "removed");
}

async function leavesNoWords(tabs, words) {
  const pattern = new RegExp(words.split(" ").join(".{1,9}"));
  for (const { page, asked, faults } of Object.values(tabs)) {
    const held = await page.evaluate(() => {
      const fields = [...document.querySelectorAll("input")].map(({ value }) => value);
      return JSON.stringify([localStorage, sessionStorage, fields, document.body.innerHTML]);
    });
    assert.doesNotMatch(held + asked.join(), pattern);
    assert.deepEqual(
      faults.filter((fault) => !fault.startsWith("Failed to load resource")),
      [],
    );
  }
}

test("a person's devices, keeper and friend", async (t) => {
  const browser = await launch(t);
  const tabs = { laptop: await start(t, browser), tablet: await start(t, browser) };
  for (const name of ["phone", "server", "friend"])
    tabs[name] = await start(t, browser, { seed: tabs.laptop.node });
  const words = await create(tabs);
  await t.test("linking a device and a keeper", () => link(tabs, words));
  await t.test("invites", () => invite(tabs));
  await t.test("recovering, and removing a lost device", () => recover(tabs, words));
  await t.test("expelling an admin by the words", () => expel(tabs, words));
  await t.test("a keeper stops", () => stopKeeping(tabs));
  await t.test("force is offered after a refusal", () => force(tabs, words));
  await t.test("the words are in no URL, storage or field", () => leavesNoWords(tabs, words));
  await t.test("a reader is told which role is missing", async () => {
    const tab = await start(t, browser, { flags: ["--api-auth", "token"] });
    const token = await tab.node.aether("api", "token", "--role", "reader");
    await tab.page.locator("[name=token]").fill(token);
    await tab.click("Open");
    await tab.submit("Create a person", { name: "Eve" }, "Create");
    await tab.shows("[role=status]", "requires the admin role");
  });
});
