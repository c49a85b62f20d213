// automerge-repo's own tests for network adapters. ../documents.test.mjs runs them.

import { runNetworkAdapterTests } from "@automerge/automerge-repo/helpers/tests/network-adapter-tests.js";
import WebSocket from "ws";

import { SpaceAdapter } from "../../dist/documents.js";
import { connect } from "../../dist/index.js";

runNetworkAdapterTests(async () => {
  const url = process.env.APP_URL;
  const pages = await Promise.all([1, 2, 3].map(() => connect({ url, WebSocket })));
  return {
    adapters: await Promise.all(pages.map((page) => SpaceAdapter.open(page.space("s")))),
    teardown: () => pages.forEach((page) => page.close()),
  };
});
