// The consent page, and the pages that a refused visitor gets.

import assert from "node:assert/strict";
import { test } from "node:test";

import { visit } from "./dashboard-support.mjs";
import { PAGE, eventually, folder, launch, publish, startNode } from "./support.mjs";

/** An app whose visitors ask for something else. */
const ASKING = `<!doctype html><script type="module">
  import { connect } from "/_aether/client.js";
  const own = { space: "notes", spaces: true, invites: true };
  connect({ wants: location.host.includes("guest") ? { topic: "<i>secrets" } : own });
</script>`;

test("the consent page", async (t) => {
  const [browser, node] = await Promise.all([launch(t), startNode(t)]);
  await publish(node, "journal", [], { "index.html": ASKING });
  const link = await node.aether("app", "invite", "journal", "ada");
  await visit(browser, node.url("journal"));
  await visit(browser, link);
  const app = (name = "journal") => node.json("app", "show", name);
  await eventually(async () => {
    const { requests, visitor_requests } = await app();
    return requests.length === 3 && visitor_requests.length === 1;
  });
  const tab = await visit(browser, `${node.api}/apps`);
  const press = (row, label) =>
    tab.page
      .locator(`xpath///div[contains(@class,"grant")][contains(.,"${row}")]/button[.="${label}"]`)
      .click();

  await t.test("requests are in plain words, and a visitor's are apart", async () => {
    await tab.shows(".asked", "Create new spaces");
    await tab.shows(".asked", "Invite people");
    await tab.shows(".visitors", "<i>secrets");
    assert.equal((await tab.page.$$(".asked")).length, 3);
  });
  await t.test("a request is denied, and allowed after all", async () => {
    await press("Invite people", "Deny");
    await tab.shows(".denied", "Invite people");
    assert.deepEqual((await app()).denied, ["invites"]);
    assert.equal((await tab.page.$$(".asked")).length, 2);
    await tab.isSound("consent");
    await press("Invite people", "Allow");
    await tab.shows(".allowed", "Invite people");
    assert.deepEqual((await app()).denied, []);
  });
  await t.test("an app stops following its publisher", async (t) => {
    const publisher = await startNode(t, { seed: node });
    const files = folder({ "index.html": PAGE });
    const lasting = await publisher.aether("app", "publish", files, "--name", "wall", "--link");
    await node.aether("app", "open", lasting, "--accept");
    await tab.page.goto(`${node.api}/apps#wall`);
    await press("Follows its publisher", "Stop following");
    await tab.shows(".updates", "Stays at this version");
    assert.equal((await app("wall")).is_following, false);
  });
  await t.test("a revoked visitor gets a styled page", async () => {
    await tab.page.goto(`${node.api}/apps#journal`);
    await press("Has an invite", "Revoke");
    await eventually(async () => (await app()).guests.length === 0);
    const context = await browser.createBrowserContext();
    for (const [name, url] of Object.entries({ invite: link, refused: new URL(link).origin })) {
      const refused = await visit(context, url);
      await refused.shows("main p", "invite");
      assert.notEqual(
        await refused.page.$eval("main", (main) => getComputedStyle(main).maxWidth),
        "none",
      );
      await refused.isSound(name);
    }
  });
});
