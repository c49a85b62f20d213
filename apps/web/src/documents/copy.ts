// A document in memory: changes from the node, and the browser's unsent ones on top.

import * as A from "@automerge/automerge/slim";

import type { Change } from "./change.js";
import { addFields } from "./fields.js";
import { apply, type Doc, fitting, fork, has, hashesOf, headsWithout } from "./history.js";
import type { Outline } from "./history.js";
import type { Unsent } from "./store.js";

export class Copy {
  readonly unsent = new Map<string, Unsent>();
  /** The unsent changes that `doc` lacks: a dependency is missing, or their number is taken. */
  readonly waiting = new Map<string, Unsent>();
  /** The changes that create added fields. They are stored and sent only with an edit. */
  readonly implied = new Map<string, Change>();

  constructor(public doc: Doc) {}

  /** Whether a change of `doc` isn't known to be at the node. */
  isLocal(hash: string): boolean {
    return this.unsent.has(hash) || this.implied.has(hash);
  }

  /** Returns the version without the local changes. */
  baseHeads(): A.Heads {
    return headsWithout(this.doc, (hash) => this.isLocal(hash));
  }

  /** Returns the changes from the node that a version of the node's lacks. */
  beyond(version: A.Heads, doc = this.doc): Outline[] {
    return A.getChangesMetaSince(doc, version).filter(({ hash }) => !this.isLocal(hash));
  }

  unknown(changes: Change[]): Change[] {
    return changes.filter(({ hash }) => !has(this.doc, hash));
  }

  /** Takes in stored changes, and returns those that have come from the node meanwhile. */
  admit(changes: Unsent[]): Unsent[] {
    const synced = [];
    for (const change of changes.filter(({ hash }) => !this.unsent.has(hash))) {
      const { hash } = change;
      if (!has(this.doc, hash)) this.waiting.set(hash, change);
      if (this.waiting.has(hash) || this.implied.delete(hash) || change.wasSynced) {
        this.unsent.set(hash, change);
      } else {
        synced.push(change);
      }
    }
    return synced;
  }

  /** Applies the waiting changes that fit by now, and adds the fields that are missing then. */
  complete(fields: Iterable<object>): void {
    const ready = fitting(this.doc, this.waiting.values());
    for (const { hash } of ready) this.waiting.delete(hash);
    this.doc = apply(this.doc, ready);
    for (const defaults of fields) {
      const { doc, changes } = addFields(this.doc, defaults);
      this.doc = doc;
      for (const change of changes) this.implied.set(change.hash, change);
    }
  }

  /** Returns the local changes that a version of the node's has. */
  syncedAt(version: A.Heads): Change[] {
    const local = [...this.implied.values(), ...this.unsent.values()];
    const lacking = hashesOf(local.length ? A.getChangesMetaSince(this.doc, version) : []);
    return local.filter(({ hash }) => !lacking.has(hash) && has(this.doc, hash));
  }

  /** Stops counting changes as local. */
  forget(changes: Outline[]): void {
    for (const { hash } of changes) {
      for (const local of [this.unsent, this.waiting, this.implied]) local.delete(hash);
    }
  }

  /** Takes changes out of `doc`. Nothing else may build on them. The unsent ones then wait. */
  remove(changes: Outline[]): void {
    const gone = hashesOf(changes);
    const heads = headsWithout(this.doc, (hash) => gone.has(hash));
    this.doc = fork(this.doc, heads);
    for (const hash of gone) {
      const unsent = this.unsent.get(hash);
      if (unsent) this.waiting.set(hash, unsent);
      this.implied.delete(hash);
    }
  }
}
