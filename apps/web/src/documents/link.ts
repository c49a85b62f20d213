// Keeps a replica in step with the node. On each connection it leases, then catches up, and only
// then sends: by that time it knows which of its changes arrived in a lane that has ended.

import { live, type Live, type Stop } from "../live.js";
import { NodeError } from "../types.js";
import { fromBase64, path, sleep, toBase64 } from "../util.js";
import { type Change, readChange } from "./change.js";
import type { Replica } from "./replica.js";
import { mayWrite } from "./seat.js";

const RETRY_MS = 500;
const REQUEST_BYTES = 2 << 20;
/** Naming fewer heads only makes the node send more. */
const MAX_HEADS = 32;
const DISK_FULL = 507;

export interface DocumentStatus {
  /** The number of this page's changes that the node has not synced yet. */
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
}

interface ChangesEvent extends About {
  changes: string[];
  version: string[] | null;
}

/** What holds for one lease on one connection. */
interface Attempt extends About {
  stop?: Stop;
  lane?: string;
  version?: string[];
  /** The last change that the node has acknowledged. */
  sent?: Change;
  isSending?: boolean;
  isAhead?: boolean;
  leaseError?: Error;
  error?: Error;
}

const isTemporary = (error: unknown) =>
  error instanceof NodeError && error.isTemporary && error.status !== DISK_FULL;

export class Link {
  readonly status: Live<DocumentStatus>;
  readonly #setStatus: (status: DocumentStatus) => void;
  readonly #route: string;
  readonly #aheadError = new Error(
    "the node lacks changes that it had before: wait until its peers send them, " +
      "or call resetDocument()",
  );
  #attempt?: Attempt;
  #wasRefused = false;

  /** `show` is called whenever the replica may have changed. */
  constructor(
    readonly replica: Replica,
    readonly show: () => void = () => {},
  ) {
    [this.status, this.#setStatus] = live<DocumentStatus>({ unsent: 0, isCurrent: false });
    const { name, template } = replica.store.address;
    const space = this.#seat.space.grant.id;
    this.#route = path`/v1/spaces/${space}/documents/${name}/changes?template=${template}`;
    replica.onStorageError = () => this.advance();
  }

  get #seat() {
    return this.replica.store.seat;
  }

  /** Follows the node whenever `online` holds. */
  start(online: Live<boolean>): Stop {
    const stop = online.watch((isOnline) => this.#restart(isOnline));
    return () => {
      stop();
      this.#restart(false);
    };
  }

  /** Waits until the status passes a test, or `online` ends. */
  async until(test: (status: DocumentStatus) => unknown, online: Live<boolean>): Promise<void> {
    let stops: Stop[] = [];
    await new Promise<void>((resolve) => {
      const check = () => (test(this.status.get()) || !online.get()) && resolve();
      stops = [this.status.watch(check), online.watch(check)];
    });
    for (const stop of stops) stop();
  }

  /** Sends what can be sent, and shows the replica and its status. */
  advance(): void {
    const attempt = this.#attempt;
    if (attempt) void this.#send(attempt);
    this.show();
    const unsent = this.replica.unsent.length;
    const isCurrent = Boolean(attempt?.version);
    let error = attempt?.error ?? this.replica.storageError;
    if (attempt?.isAhead) error ??= this.#aheadError;
    if (unsent) error ??= attempt?.leaseError;
    const old = this.status.get();
    if (error && error !== old.error) {
      console.error(`document ${this.replica.store.address.name}: ${error.message}`);
    }
    const warning = attempt?.warning ?? undefined;
    if (warning && warning !== old.warning) console.warn(warning);
    const isAsFar = unsent === old.unsent && isCurrent === old.isCurrent;
    if (isAsFar && error === old.error && warning === old.warning) return;
    this.#setStatus({ unsent, isCurrent, error, ...(warning && { warning }) });
  }

  async reset(): Promise<void> {
    const attempt = this.#attempt;
    const version = attempt?.version;
    if (!version) throw new NodeError(0, "can't reset a document while the node is not connected");
    attempt.stop?.();
    // Nothing is received while the stored copy is replaced.
    const pause = (this.#attempt = {});
    const stored = this.replica.reset(version);
    this.advance();
    await stored.finally(() => pause === this.#attempt && this.#restart(true));
  }

  #restart(isOnline: boolean): void {
    this.#attempt?.stop?.();
    this.#attempt = isOnline ? {} : undefined;
    if (this.#attempt) void this.#follow(this.#attempt);
    this.advance();
  }

  async #retry(attempt: Attempt): Promise<void> {
    await sleep(RETRY_MS);
    if (attempt === this.#attempt) this.#restart(true);
  }

  async #follow(attempt: Attempt): Promise<void> {
    const { space } = this.#seat;
    try {
      if (mayWrite(space) || this.replica.unsent.length) attempt.lane = await this.#seat.lease();
    } catch (error) {
      if (isTemporary(error)) return this.#retry(attempt);
      attempt.leaseError = error as Error;
    }
    if (attempt !== this.#attempt) return;
    let batch: string[][] = [];
    const route = () =>
      `${this.#route}&since=${this.replica.baseHeads().slice(0, MAX_HEADS).join()}`;
    attempt.stop = space.context.routes.watch<ChangesEvent>(route, {
      opened: () => {
        batch = [];
        attempt.generation = attempt.warning = undefined;
      },
      event: ({ changes, version, ...about }) => {
        Object.assign(attempt, about);
        batch.push(changes);
        if (version) this.#receive(attempt, batch.splice(0).flat(), version);
      },
      failed: (error) => {
        if (isTemporary(error)) return void this.#retry(attempt);
        attempt.error = error;
        this.advance();
      },
    });
  }

  #receive(attempt: Attempt, changes: string[], version: string[]): void {
    try {
      this.replica.receive(changes.map((change) => readChange(fromBase64(change))));
      const wasReady = attempt.version && !attempt.isAhead;
      attempt.version = version;
      attempt.isAhead = this.replica.isAheadOf(version);
      const { store } = this.replica;
      const { generation = 0 } = attempt;
      // What the node lacks is of a deleted document. The next attempt takes up the new one.
      // A lower generation may be a restored node's, so unsent edits then wait.
      const isOutdated = this.replica.unsent.length
        ? generation > store.generation
        : generation !== store.generation;
      if (attempt.isAhead && isOutdated) {
        return void this.reset().catch(console.error);
      }
      const isNew = !attempt.isAhead && generation !== store.generation;
      if (isNew) {
        store.setGeneration(generation).catch(console.error);
        attempt.error = undefined;
      }
      if (attempt.lane && !attempt.isAhead && (isNew || !wasReady)) {
        this.replica.moveTo(attempt.lane);
      }
    } catch (error) {
      attempt.error = error as Error;
    }
    this.advance();
  }

  /** Returns the changes for the next request. */
  #due(attempt: Attempt): Change[] {
    const isReady = attempt.lane && attempt.version && !attempt.isAhead && !attempt.error;
    if (!isReady || attempt !== this.#attempt) return [];
    const { unsent } = this.replica;
    let bytes = 0;
    return unsent
      .slice(unsent.findIndex((change) => change === attempt.sent) + 1)
      .filter((change) => (bytes += change.bytes.length) <= REQUEST_BYTES);
  }

  async #send(attempt: Attempt): Promise<void> {
    if (attempt.isSending) return;
    const due = this.#due(attempt);
    if (!due.length) return;
    attempt.isSending = true;
    try {
      await this.replica.rewriteStored;
      if (attempt !== this.#attempt) return;
      const { space, holder } = this.#seat;
      const changes = due.map(({ bytes }) => toBase64(bytes));
      await space.context.routes.call("POST", this.#route, { holder, changes });
      attempt.sent = due.at(-1);
      this.#wasRefused = false;
    } catch (error) {
      if (isTemporary(error)) return this.#retry(attempt);
      // The lease may have ended, so a refusal stands only if it is repeated under a new one.
      this.#wasRefused = !this.#wasRefused;
      if (this.#wasRefused) return this.#retry(attempt);
      attempt.error = error as Error;
    }
    attempt.isSending = false;
    this.advance();
  }
}
