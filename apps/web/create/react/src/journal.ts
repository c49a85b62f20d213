// The app's data: one document with the entries, and their pictures as files of the same space.

import wasm from "@automerge/automerge/automerge.wasm?url";
import { initializeWasm } from "@automerge/automerge/slim";
import { connect, newId } from "aether-mesh";
import { openDocument } from "aether-mesh/documents";

const SPACE = "journal";

export interface Entry {
  id: string;
  text: string;
  writtenAt: number;
  /** The name of a file. */
  picture?: string;
}

export const [node] = await Promise.all([
  connect({ wants: { space: SPACE, invites: true } }),
  initializeWasm(wasm),
]);
export const space = node.space(SPACE);

// The initial content must never change. A later version names its new fields in a fourth
// argument, such as `{ added: { title: "" } }`.
export const journal = await openDocument(space, "journal", { entries: [] as Entry[] });

export async function addEntry(text: string, picture?: File): Promise<void> {
  const entry: Entry = { id: newId(), text, writtenAt: Date.now() };
  if (picture) {
    entry.picture = `pictures/${entry.id}`;
    // The entry must not wait for the upload, which any tab can finish.
    await space.files.put(entry.picture, picture, { wait: false });
  }
  journal.change(({ entries }) => entries.unshift(entry));
}

export async function removeEntry({ id, picture }: Entry): Promise<void> {
  journal.change(({ entries }) => {
    const at = entries.findIndex((entry) => entry.id === id);
    if (at >= 0) entries.splice(at, 1);
  });
  if (picture) await space.files.delete(picture);
}
