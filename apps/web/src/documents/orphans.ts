// Sends the changes that closed tabs have left in other seats.

import type { Live, Stop } from "../live.js";
import { Link } from "./link.js";
import { Replica } from "./replica.js";
import { listUnsent, Seat } from "./seat.js";
import { Store } from "./store.js";

/** Sends a locked seat's changes. Gives up when offline, so that a new page can take the seat. */
async function drain(seat: Seat, online: Live<boolean>): Promise<void> {
  if (!online.get()) return;
  for (const address of (await listUnsent(seat.space)).get(seat.holder) ?? []) {
    const link = new Link(new Replica(new Store(seat, address)));
    await link.replica.load();
    const stop = link.start(online);
    await link.until(({ unsent, error }) => !unsent || error, online);
    stop();
    await link.replica.stored;
  }
}

/** Looks for such changes on each connection. */
export function sendOrphans({ space, holder: own }: Seat, online: Live<boolean>): Stop {
  const taken = new Set([own]);
  const look = async () => {
    for (const holder of (await listUnsent(space)).keys()) {
      if (taken.has(holder)) continue;
      taken.add(holder);
      const seat = new Seat(space, holder);
      const drained = seat.lock(() => drain(seat, online));
      drained.finally(() => taken.delete(holder)).catch(console.error);
    }
  };
  return online.watch((isOnline) => isOnline && look().catch(console.error));
}
