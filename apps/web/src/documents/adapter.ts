import { type Message, NetworkAdapter, type PeerId } from "@automerge/automerge-repo/slim";

import { live, type Live, type Stop } from "../live.js";
import type { Address } from "./address.js";
import { sendOrphans } from "./orphans.js";
import { listUnsent, mayWrite, Seat, type SpaceAccess } from "./seat.js";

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
    sendOrphans(seat, this.online);
    seat.space.context.closed.addEventListener("abort", () => this.disconnect());
  }

  /** Returns an adapter for one repo. Works offline. */
  static async open(space: SpaceAccess): Promise<SpaceAdapter> {
    const seat = await Seat.take(space);
    // Each document asks again, and reports a failure.
    if (mayWrite(space)) await seat.lease().catch(() => {});
    return new SpaceAdapter(seat, (await listUnsent(space)).get(seat.holder) ?? []);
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
