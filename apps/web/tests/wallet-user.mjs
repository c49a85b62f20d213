// What a user does in the wallet's window.

/** Runs an action that opens the wallet, and returns the wallet's page. */
export async function walletOf(page, action) {
  const opened = new Promise((resolve) => page.once("popup", resolve));
  await action();
  return opened;
}

/** Presses a button once it is enabled. The window may close in answer. */
export async function press(wallet, text) {
  const find = (text) =>
    [...document.querySelectorAll("button:enabled")].find((each) => each.textContent === text);
  const button = await wallet.waitForFunction(find, { polling: 50 }, text);
  await button.evaluate((element) => element.click());
}

export async function fill(wallet, name, text) {
  const input = await wallet.waitForSelector(`input[name=${name}]`);
  await input.evaluate((element, text) => (element.value = text), text);
}

export async function choose(wallet, name) {
  const radio = await wallet.waitForSelector(`input[type=radio][value=${name}]`);
  await radio.evaluate((element) => element.click());
  await press(wallet, "Continue");
}

export async function approve(wallet, password) {
  await fill(wallet, "password", password);
  await press(wallet, "Sign");
}
