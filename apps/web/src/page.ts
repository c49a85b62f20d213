// What the package adds to a page: a notice for the user, and a copy of the app's files.

let bar: HTMLAnchorElement | undefined;

/** Shows a line at the bottom of the page, or removes it. */
export function showNotice(text?: string, link?: string | null): void {
  bar?.remove();
  if (!text || !globalThis.document) return;
  bar = Object.assign(document.createElement("a"), { id: "aether-notice", textContent: text });
  Object.assign(bar, link ? { href: link, target: "_blank" } : { role: "alert" });
  bar.style.cssText =
    "position:fixed;inset:auto 0 0;z-index:9999;padding:16px;background:#5b4bf0;color:#fff;" +
    "font:16px system-ui;text-align:center";
  document.documentElement.append(bar);
}

/** Has a service worker keep the app's files, unless the app has a worker of its own. */
export async function keepFiles(): Promise<void> {
  const workers = navigator.serviceWorker;
  // Pages without HTTPS have none.
  if (!workers || workers.controller) return;
  if (!(await workers.getRegistration())) {
    await workers.register("/_aether/worker.js", { scope: "/" });
  }
  const { active } = await workers.ready;
  // These were requested before the worker could see them.
  new PerformanceObserver((loaded) => {
    active?.postMessage(loaded.getEntries().map((entry) => entry.name));
  }).observe({ type: "resource", buffered: true });
}
