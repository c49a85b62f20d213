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
import { fromBase64, toBase64 } from "../util.js";
import type { SpaceAdapter } from "./adapter.js";
import { type Address, addressOfId, addressOfName, isNamed } from "./address.js";
import { type Broadcast, openBroadcasts } from "./broadcast.js";
import { bind, checkWritable } from "./handle.js";
import type { Link } from "./link.js";
import { Replica } from "./replica.js";
import { Store } from "./store.js";

/** How long `find` waits for a document that the node lacks, since it may be on its way. */
const ARRIVAL_MS = 5000;
/** Each document has a watch. With 256 of them, the node would take no call from the page. */
const MAX_OPEN = 200;

export interface SpaceRepoConfig {
  network: [SpaceAdapter];
  peerId?: PeerId;
}

type Progress<T> = ReturnType<typeof Repo.prototype.findWithProgress<T>>;

interface Opened {
  handle: DocHandle<unknown>;
  link: Link;
  /** Resolves when the stored copy is loaded. */
  started: Promise<Stop>;
}

/** A `Repo` whose documents are in a space. It stores them in the client's storage. */
export class SpaceRepo extends Repo {
  readonly #adapter: SpaceAdapter;
  readonly #opened = new Map<string, Opened>();
  #broadcasts?: ReturnType<typeof openBroadcasts>;

  constructor({ network, peerId, ...others }: SpaceRepoConfig) {
    // Another storage or peer would bring back changes that were rewritten.
    const refused = network.length > 1 ? "second adapter" : Object.keys(others)[0];
    if (refused) throw new TypeError(`a SpaceRepo takes no ${refused}: leave it out`);
    // Changes travel as they are, without Automerge's sync protocol.
    super({ network, peerId, sharePolicy: async () => false });
    const [adapter] = network;
    this.#adapter = adapter;
    adapter.online.subscribe(() => {
      this.#broadcasts?.close();
      const hear = (message: Broadcast) => this.#hear(message);
      this.#broadcasts = adapter.online.get()
        ? openBroadcasts(adapter.seat.space, hear)
        : undefined;
    });
    adapter.connect(this.peerId);
    for (const address of adapter.unfinished.slice(0, MAX_OPEN)) {
      this.#open(address).started.catch(console.error);
    }
  }

  /** Opens a document by its name and initial content. See `openDocument`. */
  async named<T extends object>(name: string, initial: T): Promise<DocHandle<T>> {
    const { seat, online } = this.#adapter;
    const { handle, link, started } = this.#open(addressOfName(seat.space.grant.id, name, initial));
    await started;
    await link.until(({ isCurrent, error }) => isCurrent || error, online);
    handle.doneLoading();
    return handle as DocHandle<T>;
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
  override async flush(ids: string[] = [...this.#opened.keys()]): Promise<void> {
    for (const id of ids) {
      const replica = this.#opened.get(id)?.link.replica;
      await replica?.stored;
      if (replica?.storageError) throw replica.storageError;
    }
  }

  /** Closes a document in this page. The space keeps it. */
  override delete(id: AnyDocumentId): void {
    super.delete(id);
    this.#close(interpretAsDocumentId(id));
  }

  override async removeFromCache(id: DocumentId): Promise<void> {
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
    const link = bind(handle, new Replica(new Store(this.#adapter.seat, address)));
    const loaded = isNew ? Promise.resolve() : link.replica.load();
    const opened = { handle, link, started: loaded.then(() => link.start(this.#adapter.online)) };
    this.#opened.set(address.id, opened);
    return opened;
  }

  #close(id: DocumentId): void {
    this.#opened.get(id)?.started.then((stop) => stop(), console.error);
    this.#opened.delete(id);
  }

  /** Marks a document as unavailable unless it turns up. It can still become ready later. */
  async #search({ handle, link, started }: Opened): Promise<void> {
    const isFollowed = () =>
      link.until(({ isCurrent, error }) => isCurrent || error, this.#adapter.online);
    await started.then(isFollowed, console.error);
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
