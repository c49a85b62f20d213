// The app of documents-histories.test.mjs: both editors, and a list that each release adds.

import * as A from "@automerge/automerge/slim";
import { automergeSyncPlugin } from "@automerge/automerge-codemirror";
import { init } from "@automerge/prosemirror";
import { EditorView as CodeView } from "@codemirror/view";
import { EditorState } from "prosemirror-state";
import { EditorView } from "prosemirror-view";

import { documentAuthors, documentStatus, openDocument, openRepo } from "../dist/documents.js";
import { connect } from "../dist/index.js";

const pick = (items, fraction) => items[Math.floor(fraction * items.length)];

function proseMirror(handle) {
  const { schema, pmDoc, plugin } = init(handle, ["rich"]);
  const state = EditorState.create({ schema, doc: pmDoc, plugins: [plugin] });
  const view = new EditorView(document.body, { state });
  const places = () => {
    const { doc } = view.state;
    const all = Array.from({ length: doc.content.size }, (_, at) => doc.resolve(at));
    return all.filter(({ parent }) => parent.inlineContent);
  };
  const letters = () => places().filter(({ nodeAfter }) => nodeAfter);
  return {
    view,
    text: () => view.state.doc.textBetween(0, view.state.doc.content.size, "\n"),
    type: (where, key) => view.dispatch(view.state.tr.insertText(key, pick(places(), where).pos)),
    split: (where) => view.dispatch(view.state.tr.split(pick(places(), where).pos)),
    erase(where) {
      const place = pick(letters(), where);
      if (place) view.dispatch(view.state.tr.delete(place.pos, place.pos + 1));
      return place?.nodeAfter.text[0];
    },
  };
}

function codeMirror(handle) {
  const extensions = [automergeSyncPlugin({ handle, path: ["plain"] })];
  const view = new CodeView({ doc: handle.doc().plain, extensions, parent: document.body });
  const text = () => view.state.doc.toString();
  return {
    view,
    text,
    type: (where, insert) =>
      view.dispatch({ changes: { from: Math.floor(where * (text().length + 1)), insert } }),
    erase(where) {
      const from = Math.floor(where * text().length);
      const key = text()[from];
      if (key) view.dispatch({ changes: { from, to: from + 1 } });
      return key;
    },
  };
}

export async function start() {
  const space = (await connect()).space("s");
  const repo = await openRepo(space);
  const list = `list of ${document.title}`;
  let handle;
  let editors = {};
  window.app = {
    async open(name) {
      for (const { view } of Object.values(editors)) view?.destroy();
      if (handle) await repo.removeFromCache(handle.documentId);
      handle = await openDocument(space, name, { rich: "", plain: "" }, { added: { [list]: [] } });
      const type = (_, key) => handle.change((doc) => doc[list].push(key));
      editors = { rich: proseMirror(handle), plain: codeMirror(handle), list: { type } };
    },
    edit: (editor, action, ...values) => editors[editor][action]?.(...values),
    /** The binding misplaces text that arrives before the first block, so that comes first. */
    begin() {
      const type = new A.ImmutableString("paragraph");
      const block = { type, parents: [], attrs: {}, isEmbed: false };
      handle.change((doc) => A.splitBlock(doc, ["rich"], 0, block));
    },
    flush: () => repo.flush(),
    user: () => space.context.session().user,
    role: () => space.context.session().spaces[space.grant.id].role,
    read() {
      const { unsent, isCurrent, error } = documentStatus(handle).get();
      const { rich, plain, ...lists } = handle.doc();
      return {
        status: { unsent, isCurrent, error: error?.message ?? null },
        content: { rich, plain, lists: Object.values(lists).flat().sort().join("") },
        shown: { rich: editors.rich.text(), plain: editors.plain.text() },
      };
    },
    authors() {
      const { at } = documentAuthors(handle).get();
      return [...handle.doc().plain].map((key, index) => [key, at(["plain"], index)?.id]);
    },
  };
}
