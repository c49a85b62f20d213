// A wall of messages that several people post to, also offline.

import { connect, newId } from "/_aether/client.js"; // The node serves this file.

const SPACE = "wall";

export const node = await connect({ wants: { space: SPACE } });
export const space = node.space(SPACE);
const posts = space.map("posts");

const find = (/** @type {string} */ selector) =>
  /** @type {HTMLInputElement} */ (document.querySelector(selector));

/**
 * Makes an element. What others have written stays text, and never runs as HTML.
 * @param {string} tag
 * @param {(Node | string)[]} children
 */
export function element(tag, ...children) {
  const made = document.createElement(tag);
  made.append(...children);
  return made;
}

function showPosts() {
  const authors = posts.authors.get();
  const items = [...posts.get()].reverse().map(([key, text]) => {
    const author = authors.get(key);
    const name = author && author.id === node.user.get()?.id ? "You" : author?.name;
    return element("li", element("b", name ?? "…"), element("p", String(text)));
  });
  find("#posts").replaceChildren(...items);
}

posts.watch(showPosts);
posts.authors.watch(showPosts);
node.user.watch(showPosts);
node.online.watch((isOnline) => (find("#status").textContent = isOnline ? "Online" : "Offline"));

find("button").disabled = false;
find("form").onsubmit = async (event) => {
  event.preventDefault();
  const input = find("input");
  const text = input.value;
  input.value = find("#problem").textContent = "";
  try {
    await posts.put(newId(), text);
  } catch (error) {
    input.value ||= text;
    find("#problem").textContent = String(error);
  }
};
