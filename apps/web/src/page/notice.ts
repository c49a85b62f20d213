// The bar at the bottom of a page, with what its user needs to know.

export interface Notice {
  text: string;
  /** Where a click on the bar leads. */
  link?: string;
  /** Buttons, by their labels. */
  actions?: Record<string, () => unknown>;
}

/** The bar shows the first of these that has a notice. */
const SUBJECTS = ["error", "access", "lost", "update"] as const;
type Subject = (typeof SUBJECTS)[number];

const BAR =
  "position:fixed;inset:auto 0 0;z-index:9999;padding:16px;background:#5b4bf0;color:#fff;" +
  "font:16px/1.5 system-ui;text-align:center;overflow-wrap:anywhere";
const BUTTON =
  "all:revert;margin-left:12px;padding:4px 12px;border:1px solid;border-radius:6px;" +
  "background:none;color:inherit;font:inherit;cursor:pointer";

const notices: { [subject in Subject]?: Notice } = {};
let shown: Notice | undefined;
let bar: HTMLElement | undefined;

/** Sets the notice about a subject, or removes it. */
export function showNotice(subject: Subject, notice?: Notice): void {
  notices[subject] = notice;
  const first = SUBJECTS.map((subject) => notices[subject]).find(Boolean);
  if (!globalThis.document || first === shown) return;
  shown = first;
  bar?.remove();
  bar = first && document.documentElement.appendChild(draw(first));
}

function draw({ text, link, actions = {} }: Notice): HTMLElement {
  const bar = Object.assign(document.createElement("a"), {
    id: "aether-notice",
    textContent: text,
  });
  Object.assign(bar, link ? { href: link, target: "_blank" } : { role: "alert" });
  bar.style.cssText = BAR;
  for (const [textContent, onclick] of Object.entries(actions)) {
    const button = Object.assign(document.createElement("button"), { textContent, onclick });
    bar.appendChild(button).style.cssText = BUTTON;
  }
  return bar;
}
