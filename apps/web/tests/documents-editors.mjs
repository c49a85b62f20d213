// Automerge's bindings for ProseMirror and CodeMirror on the field `text`, without a browser.

import assert from "node:assert/strict";

import { automergeSyncPlugin } from "@automerge/automerge-codemirror";
import { init } from "@automerge/prosemirror";
import { EditorState as CodeState } from "@codemirror/state";
import { EditorState } from "prosemirror-state";

export function proseMirror(handle) {
  const { schema, pmDoc, plugin } = init(handle, ["text"]);
  const view = { state: EditorState.create({ schema, doc: pmDoc, plugins: [plugin] }) };
  view.dispatch = (transaction) => (view.state = view.state.apply(transaction));
  plugin.spec.view(view);
  const end = () => view.state.doc.content.size - 1;
  return {
    type: (text) => view.dispatch(view.state.tr.insertText(text, end())),
    split: (at = end()) => view.dispatch(view.state.tr.split(at)),
    text: () => view.state.doc.textBetween(0, end(), "\n"),
  };
}

function codeMirror(handle) {
  const view = { state: CodeState.create({ doc: handle.doc().text }) };
  view.dispatch = (change) => (view.state = view.state.update(change).state);
  automergeSyncPlugin({ handle, path: ["text"] }).create(view);
  return { text: () => view.state.doc.toString() };
}

/** Attaches both editors, and returns a function that asserts the text in them and the handle. */
export function watchEditors(handle) {
  const editors = [proseMirror(handle), codeMirror(handle), { text: () => handle.doc().text }];
  return (text) => editors.forEach((editor) => assert.equal(editor.text(), text));
}
