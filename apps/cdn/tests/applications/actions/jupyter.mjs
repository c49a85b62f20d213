import { action, submit } from "../tools.mjs";

export function start(site) {
  const cell = { cell_type: "code", source: "6 * 7", metadata: {}, outputs: [], id: "a" };
  const notebook = {
    cells: [{ ...cell, execution_count: null }],
    metadata: { kernelspec: { name: "python3", display_name: "Python" } },
    nbformat: 4,
    nbformat_minor: 5,
  };
  site.write("notes/answer.ipynb", JSON.stringify(notebook));
  return site.serve([
    ...["jupyter-lab", "notes", "--no-browser", "--allow-root", "--ip=127.0.0.1"],
    `--port=${site.port}`,
    "--IdentityProvider.token=secret",
    "--LabApp.news_url=None",
    "--LabApp.check_for_updates_class=jupyterlab.NeverCheckForUpdate",
    "--LabApp.extension_manager=readonly",
  ]);
}

export const actions = [
  action(
    "log in, and run a cell",
    "42",
    async (site) => {
      const page = await site.page("/lab/tree/answer.ipynb");
      await submit(page, { password: "secret" });
      await page.getByText("| Idle").waitFor();
      await page.locator(".jp-Cell .cm-content").first().press("Shift+Enter");
      return (await page.locator(".jp-OutputArea-output", { hasText: /\S/ }).innerText()).trim();
    },
    { inTurn: true },
  ),
  action("save a file; its owner and a stranger read it", "201, 200, 403", async (site) => {
    const [owner, path] = [
      site.visitor("-H", "Authorization: token secret"),
      "/api/contents/a.txt",
    ];
    const saved = await owner.json("PUT", path, { type: "file", format: "text", content: "a" });
    return [saved, await owner.ask(path), await site.visitor().ask(path)].map((it) => it.status);
  }),
];
