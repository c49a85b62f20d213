// Keeps a replica in step with the node. On each connection it catches up, settles what the node no
// longer has, and only then sends.

import * as A from "@automerge/automerge/slim";

import { live, type Live, type Stop, when } from "../live.js";
import { NodeError } from "../types.js";
import { fromBase64, within } from "../util.js";
import { concat, readChange } from "./change.js";
import { type Doc, hasAll, hashesOf, pastOf } from "./history.js";
import { type Batch, followDeletion, receive, resend } from "./receive.js";
import { drop, reset, rewriteMisfits } from "./repair.js";
import type { Replica } from "./replica.js";
import { Returner } from "./returner.js";
import { type Refusal, Sender } from "./sender.js";
import { routeOf } from "./space.js";
import type { News } from "./tabs.js";

const RETRY_MS = 500;
/** How long the node may take to send a change that another tab has from it. */
const LAG_MS = 3000;
/** How long a page waits for the node to begin its answer. */
const SILENCE_MS = 10_000;
/** Naming fewer heads only makes the node send more. */
const MAX_HEADS = 32;

export interface DocumentStatus {
  /** The number of this browser's changes that the node has not synced yet. */
  unsent: number;
  /** Whether the page has caught up with the node, and follows it. */
  isCurrent: boolean;
  /** Why edits can't be sent or stored. They stay in the document. */
  error?: Error;
  /** Says that the name is in use with other initial content, which is another document. */
  warning?: string;
}

/** What the node may say before the first changes. */
interface About {
  /** How many documents of this name were deleted before this one. */
  generation?: number;
  warning?: string | null;
  /** Those of the page's heads that the node knows, but that don't count. */
  dropped?: string[];
}

interface ChangesEvent extends About {
  changes?: string[];
  receipts?: string[];
  snapshot?: string | null;
  version: string[] | null;
}

/** What holds for one stream of changes. */
interface Attempt extends About {
  /** The page's version when it asked. */
  since: string[];
  /** The changes up to that version that the node lacked, and the lost ones that it still lacks. */
  lacking: Set<string>;
  lost: string[];
  refusal?: Refusal;
  stop?: Stop;
  isOpen?: boolean;
  version?: string[];
  sender?: Sender;
  returner?: Returner;
  lag?: { hash: string; timer: ReturnType<typeof setTimeout> };
  error?: Error;
}

function toBatch(events: ChangesEvent[], version: string[]): Batch {
  const encoded = events.flatMap(({ changes }) => changes ?? []);
  const changes = encoded.map((change) => readChange(fromBase64(change)));
  const parts = events.flatMap(({ snapshot }) => (snapshot ? [fromBase64(snapshot)] : []));
  const receipts = events.flatMap(({ receipts }) => receipts ?? []);
  return { changes, receipts, snapshot: parts.length ? concat(parts) : undefined, version };
}

export class Link {
  readonly status: Live<DocumentStatus>;
  /** Resolves when the stored copy is loaded. */
  readonly loaded: Promise<void>;
  /** The actors of the changes that have come since the page caught up. */
  readonly actors = new Set<string>();
  readonly #setStatus: (status: DocumentStatus) => void;
  readonly #lostError = new Error(
    "the node lacks changes that it had before: edits are kept in this browser " +
      "until the authors of those changes, or their nodes, are online",
  );
  #attempt?: Attempt;
  #stop?: Stop;

  /** Loads the replica unless it is new, and follows the node whenever `online` holds. */
  constructor(
    readonly replica: Replica,
    readonly online: Live<boolean>,
    isNew: boolean,
  ) {
    [this.status, this.#setStatus] = live<DocumentStatus>({ unsent: 0, isCurrent: false });
    this.loaded = replica.inTurn(async () => {
      if (!isNew) await replica.load(true);
      await rewriteMisfits(replica);
      if (!replica.isClosed) this.#stop = online.watch(() => this.#restart());
    });
    replica.afterShow = () => this.#advance();
  }

  close(): void {
    this.replica.isClosed = true;
    this.#stop?.();
    this.#restart();
  }

  /** Waits until the status passes a test or has an error, or the page is offline. */
  until(test: (status: DocumentStatus) => boolean): Promise<void> {
    const { status, online, replica } = this;
    const isOver = () => status.get().error || !online.get() || replica.isClosed;
    return when([status, online], () => test(status.get()) || isOver());
  }

  /** Waits until the page has caught up, unless the node is away or silent. */
  async catchUp(): Promise<void> {
    const current = this.until(({ isCurrent }) => isCurrent);
    await within(SILENCE_MS, current);
    if (this.#attempt?.isOpen) await current;
  }

  hear(news: News): void {
    const { replica } = this;
    const take = async () => {
      if (replica.isClosed) return;
      await replica.hear(news);
      await rewriteMisfits(replica);
      if (this.#attempt && (news.piece || news.isReplaced)) this.#compare(this.#attempt);
      this.#advance();
    };
    replica.inTurn(take).catch(console.error);
  }

  async reset(): Promise<Doc> {
    const { replica } = this;
    await this.catchUp();
    const before = await replica.inTurn(async () => {
      const version = this.#attempt?.version;
      if (!version) throw new NodeError(0, "can't reset a document while the node is away");
      this.#attempt?.sender?.stop();
      this.#attempt?.returner?.stop();
      return reset(replica, version).finally(() => this.#restart());
    });
    await replica.seat.tryLease();
    if (replica.storageError) throw replica.storageError;
    return before;
  }

  /** Sends what can be sent, and shows the status. */
  #advance(): void {
    const { copy, store, storageError } = this.replica;
    const attempt = this.#attempt;
    if (attempt?.version) attempt.returner?.advance(attempt.version, attempt.lost);
    const isAhead = attempt?.returner?.isStuck(attempt.lost) ?? Boolean(attempt?.lost.length);
    if (!attempt?.error) attempt?.sender?.advance(attempt.lost);
    const unsent = copy.unsent.size;
    const isCurrent = Boolean(attempt?.version);
    let error = attempt?.error ?? attempt?.sender?.error ?? storageError;
    if (isAhead) error ??= this.#lostError;
    const old = this.status.get();
    if (error && error !== old.error) {
      console.error(`document ${store.address.name}: ${error.message}`);
    }
    const warning = attempt?.warning ?? undefined;
    if (warning && warning !== old.warning) console.warn(warning);
    const isAsFar = unsent === old.unsent && isCurrent === old.isCurrent;
    if (isAsFar && error === old.error && warning === old.warning) return;
    this.#setStatus({ unsent, isCurrent, error, ...(warning && { warning }) });
  }

  #restart(refusal?: Refusal): void {
    const old = this.#attempt;
    old?.stop?.();
    old?.sender?.stop();
    old?.returner?.stop();
    clearTimeout(old?.lag?.timer);
    this.#attempt = undefined;
    if (this.online.get() && !this.replica.isClosed) {
      const since = this.replica.copy.baseHeads();
      this.#attempt = { since, lacking: new Set(), lost: [], refusal };
      this.#follow(this.#attempt);
    }
    this.#advance();
  }

  #follow(attempt: Attempt): void {
    const { space, address } = this.replica.store;
    const since = `&since=${attempt.since.slice(0, MAX_HEADS).join()}`;
    const events: ChangesEvent[] = [];
    const failed = (error: Error) => {
      attempt.error = error;
      this.#advance();
    };
    const route = routeOf(space, address, "changes") + `${since}&snapshot=true&receipts=true`;
    attempt.stop = space.context.routes.watch<ChangesEvent>(route, {
      opened: () => {
        // The node has ended the stream, as it does after a deletion.
        if (attempt.isOpen) this.#restart();
        attempt.isOpen = true;
      },
      event: (event) => {
        attempt.generation ??= event.generation;
        attempt.warning ??= event.warning;
        attempt.dropped ??= event.dropped;
        events.push(event);
        const { version } = event;
        if (!version) return;
        const parts = events.splice(0);
        this.replica.inTurn(() => this.#receive(attempt, toBatch(parts, version))).catch(failed);
      },
      failed,
    });
  }

  async #receive(attempt: Attempt, batch: Batch): Promise<void> {
    const { replica } = this;
    if (attempt !== this.#attempt) return;
    const previous = attempt.version;
    if (!previous) await followDeletion(replica, attempt.generation ?? 0, batch);
    // Another tab has heard of a deletion.
    else if (attempt.sender && !this.#isSameDocument(attempt)) return this.#restart();
    for (const { actor } of batch.changes) this.actors.add(actor);
    await receive(replica, batch);
    const isWhole = hasAll(replica.copy.doc, batch.version);
    if (!previous && isWhole) await this.#settle(attempt, batch.version);
    if (attempt !== this.#attempt) return;
    attempt.version = batch.version;
    if (!previous && this.#isSameDocument(attempt)) {
      attempt.sender = this.#newSender(attempt);
      attempt.returner = new Returner(replica, () => this.#advance());
    }
    this.#compare(attempt, previous);
    this.#advance();
  }

  #isSameDocument({ generation = 0 }: Attempt): boolean {
    return generation === this.replica.store.generation;
  }

  #newSender(attempt: Attempt): Sender {
    const refused = (refusal: Refusal) => {
      attempt.sender?.stop();
      const retry = () => attempt === this.#attempt && this.#restart(refusal);
      setTimeout(retry, attempt.refusal ? RETRY_MS : 0);
    };
    return new Sender(this.replica, { changed: () => this.#advance(), refused }, attempt.refusal);
  }

  /** Drops the changes that no longer count, and sends this browser's again if they were lost. */
  async #settle(attempt: Attempt, version: string[]): Promise<void> {
    const { replica } = this;
    const lacking = pastOf(A.getChangesMetaSince(replica.copy.doc, version), attempt.since);
    const dropped = hashesOf(pastOf(lacking, attempt.dropped ?? []));
    const lost = lacking.filter(({ hash }) => !dropped.has(hash) && !replica.copy.isLocal(hash));
    attempt.lacking = hashesOf(lacking);
    if (this.#isSameDocument(attempt)) resend(replica, lost);
    await drop(replica, version, dropped);
    attempt.lost = lost.map(({ hash }) => hash);
  }

  /** Asks the node again if the copy differs from its version for an unknown reason. */
  #compare(attempt: Attempt, previous: string[] = []): void {
    const { copy } = this.replica;
    if (!attempt.version) return;
    if (!hasAll(copy.doc, attempt.version)) return this.#restart();
    const beyond = hashesOf(copy.beyond(attempt.version));
    if (previous.some((head) => beyond.has(head))) return this.#restart();
    attempt.lost = attempt.lost.filter((hash) => beyond.has(hash));
    if (attempt.lag && beyond.has(attempt.lag.hash)) return;
    clearTimeout(attempt.lag?.timer);
    const hash = [...beyond].find((hash) => !attempt.lacking.has(hash));
    attempt.lag = hash ? { hash, timer: setTimeout(() => this.#restart(), LAG_MS) } : undefined;
  }
}
