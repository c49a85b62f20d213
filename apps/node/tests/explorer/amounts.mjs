// Amounts above 2^53 are shown exactly, also where JSON.parse can't tell a number's source text.

import assert from "node:assert/strict";

import { withChain } from "./chain.mjs";

// These and the balances below are odd, so no JavaScript number can represent them.
const [BEGUN, PAID, ISSUED] = [2n ** 60n + 1n, 2n ** 53n + 1n, 2n ** 64n - 1n];
const written = (amount) => amount.toLocaleString("en");

export const checkAmounts = (browser, aether) =>
  withChain(aether, ["--accounts", "2", "--coins", `${BEGUN}`], async (chain) => {
    const { api, ledger, accounts, pay, call } = chain;
    const page = await browser.newPage();
    page.setDefaultTimeout(120_000);
    await page.addInitScript(hideSourceText);
    const open = (what) => page.goto(`${api}/explorer#/${ledger}${what}`);
    const reads = (where, text) => page.locator(where, { hasText: text }).first().waitFor();
    const get = async (path) => (await fetch(`${api}/v1/ledgers/${ledger}/${path}`)).json();

    // Produce the first block: proofs need one.
    const issued = call({ issue: { token: "TEA", amount: `${ISSUED}` } });
    await open(`/account/${accounts[1].address}`);
    assert.equal(await page.evaluate(() => JSON.parse("1", (...given) => given.length)), 2);
    await reads(".tile", written(BEGUN));
    await reads(".verdict.good", `Balance: ${written(BEGUN)} coins`);
    const paid = pay(`${PAID}`);
    await reads("tr.fresh", `${written(PAID)} coins`);
    pay("1");
    await reads(".tile", written(BEGUN + PAID + 1n));

    await open(`/tx/${paid}`);
    await reads("dd", `${written(PAID)} coins to`);
    await open(`/block/${(await get(`transactions/${paid}`)).height}`);
    await reads("td", `pays ${written(PAID)} coins`);

    await open(`/tx/${issued}`);
    await reads("pre", `"${ISSUED}"`);
    await open(`/account/${accounts[0].address}`);
    await reads(".tile", written(ISSUED));
    await reads("td", `${written(PAID)} coins`);
    await page.close();
    console.log("explorer ok: large amounts are exact");
  });

// Runs in the page: imitates an older browser.
function hideSourceText() {
  const { parse } = JSON;
  JSON.parse = (text, revive) => parse(text, revive && ((key, value) => revive(key, value)));
  delete JSON.rawJSON;
  delete JSON.isRawJSON;
}
