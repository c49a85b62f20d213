// A film of 1 GB from nginx, through edges that have 64 MiB for their caches.

import { readFileSync, statSync } from "node:fs";
import { open } from "node:fs/promises";

import { run } from "../programs.mjs";
import { action, intact } from "../tools.mjs";
import { nginx } from "./nginx.mjs";

const MIB = 1 << 20;
// The cache, and 96 MiB for buffers and for what the allocator keeps.
const MOST_GROWTH = 160;

export const edgeFlags = ["--memory", 64 * MIB];

let film, digest;

export async function prepare(shared) {
  const [ffmpeg, clip] = [["ffmpeg", "-v", "error"], `${shared}/clip.mp4`];
  film = `${shared}/film.mp4`;
  // Noise doesn't compress.
  const noise = ["-f", "lavfi", "-i", "color=gray:320x180:r=25:d=2,noise=alls=100:allf=t"];
  await run([...ffmpeg, ...noise, "-preset", "ultrafast", "-qp", 15, "-g", 5, clip]);
  const again = ["-stream_loop", Math.ceil(1e9 / statSync(clip).size)];
  await run([...ffmpeg, ...again, "-i", clip, "-c", "copy", film]);
  digest = (await run(["openssl", "sha256", "-r", film])).slice(0, 64);
  await run(["touch", "-d", "last month", film]);
}

export function start(site) {
  site.write("www/index.html", '<video src="film.mp4" muted></video>');
  return nginx(site, `root www; location /film.mp4 { root ${site.shared}; }`);
}

const resident = ({ pid }) =>
  readFileSync(`/proc/${pid}/status`, "utf8").match(/VmRSS:\s*(\d+)/)[1] / 1024;

/** An action during which no edge may grow far beyond its size before the first one. */
function watched(name, expected, use) {
  const watch = async (site) => {
    const before = (site.before ??= site.edges.map(resident));
    let peaks = site.edges.map(resident);
    const sample = () => (peaks = site.edges.map((edge, n) => Math.max(peaks[n], resident(edge))));
    const sampling = setInterval(() => site.edgesRun() && sample(), 100);
    const began = Date.now();
    const outcome = await use(site).finally(() => clearInterval(sampling));
    const sizes = peaks.map((peak, n) => `, ${before[n].toFixed()} to ${peak.toFixed()} MiB`);
    site.notes.push(`${((Date.now() - began) / 1000).toFixed()} s${sizes.join("")}`);
    return [outcome, peaks.every((peak, n) => peak - before[n] < MOST_GROWTH) ? "flat" : "grows"];
  };
  return action(name, `${expected}, flat`, watch, { inTurn: true, seconds: 600 });
}

// In the page: plays a second from each place.
async function play(video, places) {
  const next = (event) =>
    new Promise((resolve, reject) => {
      video.addEventListener(event, resolve, { once: true });
      video.onerror = () => reject(new Error(video.error.message));
      if (video.error) video.onerror();
    });
  await video.play();
  for (const place of places) {
    const time = place * video.duration;
    video.currentTime = time;
    await next("seeked");
    if (Math.abs(video.currentTime - time) > 5) return `at ${video.currentTime} s, not ${time} s`;
    while (video.currentTime < time + 1) await next("timeupdate");
  }
  return "played";
}

export const actions = [
  watched("Chromium plays it and seeks ten times; memory", "played", async (site) => {
    const places = [0.9, 0.1, 0.5, 0.98, 0.3, 0.7, 0.2, 0.8, 0.5, 0];
    return (await site.page("/")).locator("video").evaluate(play, places);
  }),
  watched("a range of 5 MB from its middle; memory", "intact", async (site) => {
    const [from, wanted] = [654_321_000, Buffer.alloc(5e6)];
    const file = await open(film);
    await file.read(wanted, 0, wanted.length, from).finally(() => file.close());
    const range = ["-r", `${from}-${from + wanted.length - 1}`, "--max-filesize", wanted.length];
    return intact((await site.visitor().ask("/film.mp4", ...range)).bytes, wanted);
  }),
  watched("download all of it; memory", "intact", async (site) =>
    (await site.visitor().digest("/film.mp4")) === digest ? "intact" : "other bytes",
  ),
];
