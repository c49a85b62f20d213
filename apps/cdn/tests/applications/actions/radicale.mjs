import { action, reads } from "../tools.mjs";

export function start(site) {
  const users = site.write("users", "ann:secret\nbob:secret\n");
  return site.serve([
    ...["radicale", "--config", "", "--server-hosts", `127.0.0.1:${site.port}`],
    ...["--auth-type", "htpasswd", "--auth-htpasswd-filename", users],
    ...["--auth-htpasswd-encryption", "plain", "--storage-filesystem-folder", "calendars"],
  ]);
}

const device = (site, user = "ann") => site.visitor("-u", `${user}:secret`);

function put(site, path, summary, ...flags) {
  const fields = [`UID:${path}`, "DTSTAMP:20300101T090000Z", "DTSTART:20300101T100000Z"];
  const event = ["BEGIN:VEVENT", ...fields, `SUMMARY:${summary}`, "END:VEVENT"];
  const text = ["BEGIN:VCALENDAR", "VERSION:2.0", ...event, "END:VCALENDAR", ""].join("\r\n");
  const body = ["-H", "Content-Type: text/calendar", "--data-binary", text];
  return device(site).ask(path, "-X", "PUT", ...body, ...flags);
}

const summary = async (site, path) => (await device(site).ask(path)).find(/SUMMARY:(\w+)/);

function sync(site, token) {
  const asked = `<sync-token>${token}</sync-token><prop><getetag/></prop>`;
  const body = `<sync-collection xmlns="DAV:">${asked}</sync-collection>`;
  return device(site).ask("/ann/work/", "-X", "REPORT", "--data-binary", body);
}

export const actions = [
  action("make two calendars, and put an event", "201, 201, 201", async (site) => {
    const make = (path) => device(site).ask(path, "-X", "MKCALENDAR");
    const made = [await make("/ann/work/"), await make("/ann/home/")];
    return [...made, await put(site, "/ann/work/a.ics", "Lunch")].map(({ status }) => status);
  }),
  action("ann, bob and a stranger read it", "200, 403, 401", async (site) => {
    const status = async (visitor) => (await visitor.ask("/ann/work/a.ics")).status;
    const visitors = [device(site), device(site, "bob"), site.visitor()];
    return [await status(visitors[0]), await status(visitors[1]), await status(visitors[2])];
  }),
  action("log in to its pages", "ann/work", async (site) => {
    const page = await site.page("/");
    await page.locator("#loginscene [data-name=user]").fill("ann");
    await page.locator("#loginscene [data-name=password]").fill("secret");
    await page.keyboard.press("Enter");
    return reads(page, "ann/work");
  }),
  action("two devices change the same version", "true, 412, Tea", async (site) => {
    const etag = (await device(site).ask("/ann/work/a.ics", "--compressed")).header("etag");
    const change = (to) => put(site, "/ann/work/a.ics", to, "-H", `If-Match: ${etag}`);
    const [first, second] = [await change("Tea"), await change("Dinner")];
    return [first.status < 300, second.status, await summary(site, "/ann/work/a.ics")];
  }),
  action("two devices at a time ask what is new", "b.ics, b.ics", async (site) => {
    const token = (await sync(site, "")).find(/sync-token>([^<]+)/);
    await put(site, "/ann/work/b.ics", "Walk");
    const answers = await Promise.all([sync(site, token), sync(site, token)]);
    return answers.flatMap(({ text }) => text.match(/\w+\.ics/g));
  }),
  action("move an event to another calendar", "201, 404, Walk", async (site) => {
    const move = ["-X", "MOVE", "-H", `Destination: ${site.url}/ann/home/b.ics`];
    const moved = await device(site).ask("/ann/work/b.ics", ...move);
    const left = await device(site).ask("/ann/work/b.ics");
    return [moved.status, left.status, await summary(site, "/ann/home/b.ics")];
  }),
];
