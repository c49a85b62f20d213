// The lists and the search find what is on a ledger, and a page notices a dead or reset node.

import assert from "node:assert/strict";

import { withChain } from "./chain.mjs";

export async function checkLists(browser, aether) {
  const page = await browser.newPage({ viewport: { width: 390, height: 800 } });
  page.setDefaultTimeout(120_000);
  const errors = [];
  page.on("pageerror", (error) => errors.push(error));
  const reads = (where, text) => page.locator(where, { hasText: text }).first().waitFor();
  const visit = (name) => page.getByRole("navigation").getByRole("link", { name }).click();
  const search = async (text) => {
    await page.getByRole("searchbox").fill(text);
    await page.getByRole("searchbox").press("Enter");
  };

  let address;
  await withChain(aether, [], async ({ api, accounts, pay, call }) => {
    address = new URL(api).host;
    const [alice, bob, carol] = accounts.map((account) => account.address);
    const until = Date.UTC(2099, 5, 15);
    call({ issue: { token: "TEA", amount: 9 } });
    call({ name: { name: "shop", named: { account: carol, owner: alice } } });
    call({ hold: { payer: alice, payee: bob, amount: 70, until } });
    await page.goto(`${api}/explorer`);
    await reads("tr", "holds 70 coins for bob");
    pay("5");
    await reads("tr.fresh", "pays 5 coins to bob");
    const first = await page.locator("tbody tr").first().boundingBox();
    assert(first.y < 400, "on a phone, transactions begin in the upper half of the screen");
    const isCut = (list) => list.some((table) => table.scrollWidth > table.clientWidth);
    assert.equal(await page.locator(".scroll").evaluateAll(isCut), false);

    for (const [list, text] of [
      ["Transactions", "issues 9 TEA"],
      ["Accounts", /escrow.*70/],
      ["Names", "@shop"],
      ["Tokens", "TEA"],
      ["Escrows", /alice.*bob.*70 coins.*2099/],
    ]) {
      await visit(list);
      await reads("h1", list);
      await reads("tr", text);
    }
    for (const [text, title] of [
      ["Shop", "Account carol"],
      ["TEA", "Token TEA"],
      ["<b>/..", "Nothing found"],
      ["bob", "Account bob"],
    ]) {
      await search(text);
      await reads("h1", title);
    }
    await page.locator("td time[datetime]").first().waitFor();
  });

  await reads("#notice", "doesn't answer");
  const notYet = { status: 404, json: { detail: "ledger not found" } };
  await page.route("**/v1/ledgers/**", (route) => route.fulfill(notYet));
  await reads("#notice", "The node says");
  await page.unrouteAll();
  await withChain(
    aether,
    [],
    async () => {
      await reads("#notice", "was reset");
      await reads(".tile", "1,000,000");
    },
    address,
  );
  assert.deepEqual(errors, []);
  await page.close();
  console.log("explorer ok: lists, search, and a dead or reset node");
}
