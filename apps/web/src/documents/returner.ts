// Returns to a restored node the changes that it has lost, whoever made them. Its receipts prove
// each change and its author.

import * as A from "@automerge/automerge/slim";

import { toBase64 } from "../util.js";
import { readChange } from "./change.js";
import { isDerived } from "./fields.js";
import { inCausalOrder, type Outline, pastOf } from "./history.js";
import { covers, type Receipt } from "./receipts.js";
import type { Replica } from "./replica.js";
import { mayWrite, routeOf } from "./space.js";

const RETRY_MS = 5000;

/** Lasts as long as one stream of changes. */
export class Returner {
  readonly #returned = new Set<string>();
  /** The node's version at the last attempt. */
  #tried?: A.Heads;
  #timer?: ReturnType<typeof setTimeout>;
  #isBusy = false;
  #hasTried = false;
  #isStopped = false;

  constructor(
    readonly replica: Replica,
    readonly changed: () => void,
  ) {}

  /** Whether some of the lost changes couldn't be returned. */
  isStuck(lost: string[]): boolean {
    return this.#hasTried && lost.some((hash) => !this.#returned.has(hash));
  }

  stop(): void {
    this.#isStopped = true;
    clearTimeout(this.#timer);
  }

  advance(version: A.Heads, lost: string[]): void {
    if (!lost.length || this.#isBusy || this.#isStopped || version === this.#tried) return;
    this.#tried = version;
    this.#isBusy = true;
    clearTimeout(this.#timer);
    void this.#returnAll(version, new Set(lost))
      .catch(() => this.#retryLater())
      .then(() => {
        this.#isBusy = false;
        this.#hasTried = true;
        this.changed();
      });
  }

  #retryLater(): void {
    if (this.#isStopped) return;
    this.#timer = setTimeout(() => {
      this.#tried = undefined;
      this.changed();
    }, RETRY_MS);
  }

  /** Sends the past of each receipt's last change, the earliest first. */
  async #returnAll(version: A.Heads, lost: Set<string>): Promise<void> {
    const { store } = this.replica;
    const { space, address } = store;
    if (!mayWrite(space)) return;
    const receipts = await store.readReceipts();
    const heads = new Set(receipts.map(({ head }) => head));
    const lacking = inCausalOrder(A.getChangesMetaSince(this.replica.copy.doc, version));
    for (const { hash } of lacking.filter(({ hash }) => heads.has(hash) && lost.has(hash))) {
      if (this.#isStopped) return;
      const changes = pastOf(lacking, [hash]).filter(({ hash }) => !this.#returned.has(hash));
      const body = changes.length && this.#request(changes, receipts);
      if (!body) continue;
      await space.context.routes.call("POST", routeOf(space, address, "changes"), body);
      for (const { hash } of changes) this.#returned.add(hash);
    }
  }

  /** Returns nothing if a change has no receipt, like one that another node has signed. */
  #request(outlines: Outline[], receipts: Receipt[]) {
    const used = new Set<string>();
    const changes = [];
    for (const { hash, actor, seq } of outlines) {
      const bytes = A.getBackend(this.replica.copy.doc).getChangeByHash(hash);
      const proofs = receipts.filter((receipt) => covers(receipt, actor, seq));
      if (!bytes || !(proofs.length || isDerived(readChange(bytes)))) return undefined;
      for (const { text } of proofs) used.add(text);
      changes.push(toBase64(bytes));
    }
    return { receipts: [...used], changes };
  }
}
