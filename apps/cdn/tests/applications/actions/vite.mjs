import { action, reads } from "../tools.mjs";

const html = (title) =>
  `<h1>${title}</h1><input><p></p><script type="module" src="/main.js"></script>`;
const script = (text) => `
  import "./style.css";
  document.querySelector("p").textContent = "${text}";
  import.meta.hot.accept();
`;

export function start(site) {
  site.write("project/index.html", html("First"));
  site.write("project/main.js", script("one"));
  site.write("project/style.css", "p { color: red }");
  return site.serve(["vite", "project", "--host", "127.0.0.1", "--port", site.port]);
}

/** A page that is told of changes, with something typed in that a reload would lose. */
async function open(site) {
  const page = await site.page("about:blank");
  const connected = page.waitForEvent("console", (line) => line.text() === "[vite] connected.");
  await Promise.all([connected, page.goto("/")]);
  await page.fill("input", "typed");
  return page;
}

export const actions = [
  action("a module is replaced without a reload", "one, two, typed", async (site) => {
    const page = await open(site);
    const before = await reads(page, "one");
    site.write("project/main.js", script("two"));
    return [before, await reads(page, "two"), await page.inputValue("input")];
  }),
  action("so is a style", "typed", async (site) => {
    const page = await open(site);
    site.write("project/style.css", "p { color: rgb(0, 0, 255) }");
    const isBlue = () => getComputedStyle(document.querySelector("p")).color === "rgb(0, 0, 255)";
    await page.waitForFunction(isBlue);
    return page.inputValue("input");
  }),
  action("a changed page reloads itself", "Second", async (site) => {
    const page = await open(site);
    site.write("project/index.html", html("Second"));
    return reads(page, "Second");
  }),
];
