// Calls of Tickets.sol, without a library: the node reads, and the user's wallet signs.
// `npm run build` in apps/web compiles Tickets.json.

/** @typedef {import("aether-mesh").EvmChain} Evm */
/** @typedef {Pick<Evm, "request">} Wallet As in EIP-1193. */
/** @typedef {Record<string, string>} Receipt */

const { code, selectors } = await (await fetch("Tickets.json")).json();

/** @param {string} number */
const word = (number) => BigInt(number).toString(16).padStart(64, "0");

/** @type {(method: string, ...inputs: string[]) => string} */
export const encode = (method, ...inputs) =>
  `0x${method === "constructor" ? code : selectors[method]}${inputs.map(word).join("")}`;

/** @type {(evm: Evm, to: string, method: string) => Promise<string[]>} Returns the words. */
export async function read({ request }, to, method) {
  const params = [{ to, data: encode(method) }, "latest"];
  return `${await request({ method: "eth_call", params })}`.slice(2).match(/.{64}/g) ?? [];
}

/** @type {(evm: Evm, wallet: Wallet, data: string, to?: string) => Promise<Receipt>} */
export async function send({ chain, request }, wallet, data, to) {
  const [from] = /** @type {string[]} */ (await wallet.request({ method: "eth_requestAccounts" }));
  const chainId = `0x${chain.id.toString(16)}`;
  if ((await wallet.request({ method: "eth_chainId" })) !== chainId) {
    const { name: chainName, nativeCurrency } = chain;
    const network = { chainId, chainName, nativeCurrency, rpcUrls: chain.rpcUrls.default.http };
    await wallet.request({ method: "wallet_addEthereumChain", params: [network] });
  }
  const params = [{ from, to, data, chainId }];
  // This fails with the contract's reason, before the user is asked.
  await request({ method: "eth_estimateGas", params });
  const hash = await wallet.request({ method: "eth_sendTransaction", params });
  for (let tries = 0; tries < 240; tries++) {
    const asked = request({ method: "eth_getTransactionReceipt", params: [hash] });
    const receipt = /** @type {Receipt | null} */ (await asked.catch(() => null));
    if (receipt?.status === "0x1") return receipt;
    if (receipt) throw new Error("The contract refused the transaction.");
    await new Promise((resolve) => setTimeout(resolve, 250));
  }
  throw new Error(`Transaction ${hash} is not final yet: see your wallet.`);
}
