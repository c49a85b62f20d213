// Building blocks of the wallet's screens. Text is never interpreted as HTML.

/** A form accepts nothing at first, so that a double click in the app can't approve it. */
const ARMING_MS = 500;

export type Child = Node | string;

export function make<Tag extends keyof HTMLElementTagNameMap>(
  tag: Tag,
  properties: Partial<HTMLElementTagNameMap[Tag]>,
  ...children: Child[]
): HTMLElementTagNameMap[Tag] {
  const element = Object.assign(document.createElement(tag), properties);
  element.append(...children);
  return element;
}

export const box = (className: string, ...children: Child[]) =>
  make("div", { className }, ...children);
export const title = (text: string) => make("h1", { tabIndex: -1 }, text);
export const note = (text: string) => make("p", { className: "soft" }, text);
export const button = (text: string, onclick: () => unknown) =>
  make("button", { type: "button", onclick }, text);
export const messageOf = (error: unknown) => (error instanceof Error ? error.message : `${error}`);

export function field(text: string, properties: Partial<HTMLInputElement>) {
  const input = make("input", { required: true, ...properties });
  return { input, label: make("label", { className: "field" }, text, input) };
}

export const passwordField = (text: string) =>
  field(text, { type: "password", name: "password", autocomplete: "current-password" });

/** Returns a form that runs one submission at a time, and shows why one failed. */
export function form(fields: Child[], cancel: Child, action: string, submit: () => unknown) {
  const alert = make("p", { role: "alert" });
  const confirm = make("button", { type: "submit", disabled: true }, action);
  setTimeout(() => (confirm.disabled = false), ARMING_MS);
  const element = make("form", {}, ...fields, alert, box("actions", cancel, confirm));
  element.onsubmit = async (event) => {
    event.preventDefault();
    const buttons = element.querySelectorAll("button");
    for (const each of buttons) each.disabled = true;
    alert.textContent = "";
    try {
      await submit();
    } catch (error) {
      alert.textContent = messageOf(error);
      element.querySelector<HTMLInputElement>("[type=password]")?.select();
    }
    for (const each of buttons) each.disabled = false;
  };
  return element;
}

/** Replaces the screen. It starts at its top, however far down its first field is. */
export function show(...children: Child[]): void {
  document.querySelector("main")?.replaceChildren(...children);
  const first = document.querySelector("input") ?? document.querySelector("h1");
  first?.focus({ preventScroll: true });
  scrollTo(0, 0);
}
