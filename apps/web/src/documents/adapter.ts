import { type Message, NetworkAdapter, type PeerId } from "@automerge/automerge-repo/slim";

import { live, type Live, type Stop } from "../live.js";
import { within } from "../util.js";
import type { Address } from "./address.js";
import { Pool } from "./pool.js";
import { Seat } from "./seat.js";
import type { SpaceAccess } from "./space.js";
import { listUnfinished } from "./store.js";

/** How long a page without a leased lane waits for one, before it starts in a free lane. */
const LEASE_MS = 300;

const pools = new WeakMap<SpaceAdapter, Pool>();

export const poolOf = (adapter: SpaceAdapter) => pools.get(adapter) as Pool;

/** A `SpaceRepo`'s connection to a space, which is its only peer. */
export class SpaceAdapter extends NetworkAdapter {
  /** Whether the node is reachable, and the repo has not disconnected. */
  readonly online: Live<boolean>;
  readonly #setOnline: (isOnline: boolean) => void;
  #stop?: Stop;

  private constructor(
    readonly seat: Seat,
    /** The documents in which an earlier page left unsent changes. */
    readonly unfinished: Address[],
  ) {
    super();
    [this.online, this.#setOnline] = live(false);
    pools.set(this, new Pool(seat, this.online));
    seat.space.context.closed.addEventListener("abort", () => this.disconnect());
  }

  /** Returns an adapter for one repo. Works offline. */
  static async open(space: SpaceAccess): Promise<SpaceAdapter> {
    const seat = await Seat.take(space);
    const adapter = new SpaceAdapter(seat, await listUnfinished(space));
    await Promise.all([poolOf(adapter).ready, seat.lane ?? within(LEASE_MS, seat.tryLease())]);
    return adapter;
  }

  isReady(): boolean {
    return true;
  }

  async whenReady(): Promise<void> {}

  connect(peerId: PeerId): void {
    const { routes, closed } = this.seat.space.context;
    this.peerId = peerId;
    if (!closed.aborted) this.#stop ??= routes.online.watch((isOnline) => this.#switch(isOnline));
  }

  disconnect(): void {
    this.#stop?.();
    this.#stop = undefined;
    this.#switch(false);
  }

  /** Only a plain `Repo` calls this. Its changes have random actors, which a node refuses. */
  send({ documentId }: Message): void {
    console.error(`document ${documentId} is not shared: use SpaceRepo in place of Repo`);
  }

  #switch(isOnline: boolean): void {
    if (isOnline === this.online.get()) return;
    this.#setOnline(isOnline);
    const peerId = `space-${this.seat.space.grant.id}` as PeerId;
    // Callers of `connect` may start to listen after it returns.
    queueMicrotask(() => {
      if (isOnline) this.emit("peer-candidate", { peerId, peerMetadata: {} });
      else this.emit("peer-disconnected", { peerId });
    });
  }
}
