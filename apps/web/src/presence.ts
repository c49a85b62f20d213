import { live, type Live, type Stop } from "./live.js";
import type { Context, Grant, NodeError, User } from "./types.js";
import { localId, path } from "./util.js";

/** What another page says. `peer` is its node. */
export interface Present<T> {
  id: string;
  peer: string;
  /** Who uses that page, as its node says. */
  user?: User;
  value: T;
}

/** The other open pages, at any node. Nothing is stored, and the list is empty while offline. */
export interface Presence<T> extends Live<Present<T>[]> {
  /** Shows a value until the page closes. Others may skip values, but get the latest. */
  set: (value: T) => void;
  clear: () => void;
}

export function openPresence<T>({ routes }: Context, grant: Grant, name: string): Presence<T> {
  const page = path`/v1/spaces/${grant.id}/presence/${name}/pages/${localId()}`;
  let own: { value: T } | undefined;
  let leave: Stop | undefined;
  let isOpen = false;
  let isStale = false;
  let isSending = false;

  const failed = (error: NodeError) => {
    // After a break, the value is sent again.
    if (error.status && error.status !== 409) console.error(`presence ${name}:`, error);
  };
  const send = async () => {
    isStale = true;
    if (isSending) return;
    isSending = true;
    while (isStale && isOpen) {
      isStale = false;
      await routes.call(own ? "PUT" : "DELETE", page, own).catch(failed);
    }
    isSending = false;
  };
  const closed = () => {
    isOpen = false;
    show([]);
  };
  const [others, show] = live<Present<T>[]>([], (): Stop => {
    const stopOnline = routes.online.subscribe(() => routes.online.get() || closed());
    const stopEvents = routes.watch<Present<T>[]>(`${page}/events`, {
      event: show,
      opened() {
        isOpen = true;
        if (own) void send();
      },
      failed,
    });
    return () => {
      stopOnline();
      stopEvents();
      closed();
    };
  });

  return {
    ...others,
    set(value) {
      own = { value };
      // The node keeps the value for as long as the stream is open.
      leave ??= others.subscribe(() => {});
      void send();
    },
    clear() {
      leave?.();
      own = leave = undefined;
      void send();
    },
  };
}
