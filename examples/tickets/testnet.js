// A testnet serves apps/web/pages/tickets/testnet.ts in place of this file. Other nodes have no
// test accounts, and start without an event.

/** @type {(evm: object, place: HTMLElement) => object | undefined} */
export const testWallet = () => undefined;

/** @type {(node: object, evm: object, deployment: string) => Promise<void>} */
export const addSample = async () => {};
