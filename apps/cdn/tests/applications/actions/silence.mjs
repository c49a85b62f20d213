// Connections that never say a word. This is asked of the edge alone, not of the application.

import { connected } from "../programs.mjs";
import { action, sleep } from "../tools.mjs";

export { start } from "./express.mjs";

async function silence(site) {
  const { port } = new URL(site.url);
  const open = new Set();
  const times = { longest: 0, slowest: 0 };
  let [most, served, unserved] = [0, 0, 0];

  async function one(localAddress) {
    const socket = await connected({ port, localAddress });
    const since = Date.now();
    most = Math.max(most, open.add(socket).size);
    socket.resume().on("error", () => {});
    socket.on("close", () => {
      open.delete(socket);
      times.longest = Math.max(times.longest, Date.now() - since);
    });
  }
  async function visit() {
    const since = Date.now();
    const answer = await site.visitor().ask("/news", "-m", 5).catch(String);
    answer.text === "News" ? served++ : unserved++;
    times.slowest = Math.max(times.slowest, Date.now() - since);
  }

  try {
    // From a hundred addresses, so that no limit for one of them does the work.
    for (let host = 1; host <= 100; host++) {
      await Promise.all(Array.from({ length: 100 }, () => one(`127.0.1.${host}`)));
      if (host % 10 === 0) await visit();
    }
    for (const end = Date.now() + 60_000; open.size && Date.now() < end; await sleep(0.5)) {
      await visit();
    }
    site.notes.push(
      `${most} open at once, the longest for ${(times.longest / 1000).toFixed()} s; ` +
        `${served} visitors served, the slowest in ${times.slowest} ms`,
    );
    return [`${open.size} left`, `${unserved} unserved`];
  } finally {
    for (const socket of open) socket.destroy();
  }
}

export const actions = [
  action("10,000 silent connections, a minute later", "0 left, 0 unserved", silence, {
    ways: ["edge", "https"],
    inTurn: true,
  }),
];
