import { join } from "node:path";

export default {
  cacheDir: "../../node_modules/.vite",
  // The tests get `SpaceRepo` in place of `Repo`, as an app does.
  resolve: { alias: { "../../index.js": join(import.meta.dirname, "repo.mjs") } },
  test: {
    server: { deps: { inline: [/network-adapter-tests/] } },
    // The other three need two adapters that are each other's peer.
    testNamePattern: /can sync|can broadcast|reconnecting/,
    testTimeout: 60_000,
  },
};
