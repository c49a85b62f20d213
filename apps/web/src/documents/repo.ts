import {
  type AnyDocumentId,
  cbor,
  DocHandle,
  type DocumentId,
  generateAutomergeUrl,
  interpretAsDocumentId,
  type PeerId,
  Repo,
} from "@automerge/automerge-repo/slim";

import type { Stop } from "../live.js";
import { fromBase64, sleep, toBase64 } from "../util.js";
import { poolOf, type SpaceAdapter } from "./adapter.js";
import { type Address, addressOfId, addressOfName, isNamed } from "./address.js";
import { type Broadcast, openBroadcasts } from "./broadcast.js";
import { checkFields } from "./fields.js";
import { bind, checkWritable } from "./handle.js";
import type { Link } from "./link.js";
import type { Pool } from "./pool.js";

/** How long `find` waits for a document that the node lacks, since it may be on its way. */
const ARRIVAL_MS = 5000;
/** Each document has a watch. With 256 of them, the node would take no call from the page. */
const MAX_OPEN = 200;

export interface SpaceRepoConfig {
  network: [SpaceAdapter];
  peerId?: PeerId;
}

export interface DocumentOptions<Added> {
  /**
   * The fields that later versions of the app have added, with their defaults, which must be
   * constants. Pages that first use one while apart edit the same list, text, map or counter.
   */
  added?: Added & object;
}

type Progress<T> = ReturnType<typeof Repo.prototype.findWithProgress<T>>;

interface Opened {
  handle: DocHandle<unknown>;
  link: Link;
  unbind: Stop;
  /** The repo looks at a new handle a moment later, and would wait a minute for a closed one. */
  seen: Promise<void>;
}

/** A `Repo` whose documents are in a space. It stores them in the client's storage. */
export class SpaceRepo extends Repo {
  readonly #adapter: SpaceAdapter;
  readonly #pool: Pool;
  readonly #opened = new Map<string, Opened>();
  #broadcasts?: ReturnType<typeof openBroadcasts>;

  constructor({ network, peerId, ...others }: SpaceRepoConfig) {
    // Another storage or peer would bring back changes that were dropped.
    const refused = network.length > 1 ? "second adapter" : Object.keys(others)[0];
    if (refused) throw new TypeError(`a SpaceRepo takes no ${refused}: leave it out`);
    // Changes travel as they are, without Automerge's sync protocol.
    super({ network, peerId, sharePolicy: async () => false });
    const [adapter] = network;
    this.#adapter = adapter;
    this.#pool = poolOf(adapter);
    adapter.online.subscribe(() => {
      this.#broadcasts?.close();
      const hear = (message: Broadcast) => this.#hear(message);
      this.#broadcasts = adapter.online.get()
        ? openBroadcasts(adapter.seat.space, hear)
        : undefined;
    });
    adapter.connect(this.peerId);
  }

  /** Opens a document by its name and initial content. See `openDocument`. */
  async named<T extends object, Added = unknown>(
    name: string,
    initial: T,
    { added }: DocumentOptions<Added> = {},
  ): Promise<DocHandle<T & Added>> {
    if (added) checkFields(added);
    const address = addressOfName(this.#adapter.seat.space.grant.id, name, initial);
    const { handle, link } = this.#open(address);
    await link.loaded;
    await (link.replica.store.isKnown ? this.#pool.refresh(link) : this.#pool.catchUp(link));
    if (added) link.replica.addFields(added);
    handle.doneLoading();
    return handle as DocHandle<T & Added>;
  }

  override create<T>(initial?: T): DocHandle<T> {
    checkWritable(this.#adapter.seat.space);
    const address = addressOfId(interpretAsDocumentId(generateAutomergeUrl()));
    const handle = this.#open(address, true).handle as DocHandle<{ created?: true }>;
    handle.doneLoading();
    handle.change((root) => {
      // A document is found by its first change, which needs an operation.
      root.created = true;
      delete root.created;
      Object.assign(root, initial);
    });
    return handle as DocHandle<T>;
  }

  override async create2<T>(initial?: T): Promise<DocHandle<T>> {
    return this.create(initial);
  }

  override import<T>(binary: Uint8Array, options?: { docId?: DocumentId }): DocHandle<T> {
    if (options?.docId) throw new TypeError("a space imports only new documents: leave out docId");
    return super.import(binary);
  }

  override findWithProgress<T>(id: AnyDocumentId, options?: { signal?: AbortSignal }): Progress<T> {
    const progress = super.findWithProgress<T>(id, options);
    const { documentId } = progress.handle;
    if (!this.#opened.has(documentId) && !isNamed(documentId)) {
      void this.#search(this.#open(addressOfId(documentId)));
    }
    return progress;
  }

  override findClassic<T>(...query: Parameters<Repo["find"]>): Promise<DocHandle<T>> {
    return this.find(...query);
  }

  /** Waits until all edits are in the page's storage. */
  override flush(ids?: string[]): Promise<void> {
    return this.#pool.flush(ids);
  }

  /** Closes a document in this page. The space keeps it. */
  override delete(id: AnyDocumentId): void {
    super.delete(id);
    this.#close(interpretAsDocumentId(id));
  }

  override async removeFromCache(id: DocumentId): Promise<void> {
    await this.#opened.get(id)?.seen;
    await super.removeFromCache(id);
    this.#close(id);
  }

  #open(address: Address, isNew = false): Opened {
    const known = this.#opened.get(address.id);
    if (known) return known;
    if (this.#opened.size >= MAX_OPEN) {
      const advice = "close some with repo.removeFromCache()";
      throw new RangeError(`too many open documents: the limit is ${MAX_OPEN}; ${advice}`);
    }
    const { handle } = super.findWithProgress(address.id);
    // The repo would give up at once, since it has no peer to ask.
    handle.unavailable = () => {};
    handle.on("ephemeral-message-outbound", ({ data }) =>
      this.#broadcasts?.send({ sender: this.peerId, document: address.id, data: toBase64(data) }),
    );
    const link = this.#pool.acquire(address, isNew);
    const opened = { handle, link, unbind: bind(handle, link), seen: sleep(0) };
    this.#opened.set(address.id, opened);
    return opened;
  }

  #close(id: DocumentId): void {
    const opened = this.#opened.get(id);
    if (!opened) return;
    opened.unbind();
    this.#pool.release(opened.link);
    this.#opened.delete(id);
  }

  /** Marks a document as unavailable unless it turns up. It can still become ready later. */
  async #search({ handle, link }: Opened): Promise<void> {
    await link.loaded.catch(console.error);
    if (!handle.isReady()) await this.#pool.catchUp(link);
    if (handle.isReady()) return;
    const giveUp = () => DocHandle.prototype.unavailable.call(handle);
    const timer = setTimeout(giveUp, link.status.get().isCurrent ? ARRIVAL_MS : 0);
    handle.once("heads-changed", () => clearTimeout(timer));
  }

  #hear({ sender, document, data }: Broadcast): void {
    const handle = this.#opened.get(document)?.handle;
    if (!handle) return;
    try {
      const message: unknown = cbor.decode(fromBase64(data));
      handle.emit("ephemeral-message", { handle, senderId: sender as PeerId, message });
    } catch (error) {
      console.error(`failed to handle a broadcast from ${sender}:`, error);
    }
  }
}
