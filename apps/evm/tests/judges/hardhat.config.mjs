import { createRequire } from "node:module";

import ignition from "@nomicfoundation/hardhat-ignition";

export default {
  plugins: [ignition],
  solidity: { version: "0.8.39", path: createRequire(import.meta.url).resolve("solc/soljson.js") },
  paths: { sources: "project/src", ignition: "project/ignition" },
  networks: { shop: { type: "http", url: process.env.ETH_RPC_URL, accounts: [process.env.KEY] } },
};
