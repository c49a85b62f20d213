// Who wrote what. Each operation has an actor, and the node knows each actor's user.

import * as A from "@automerge/automerge/slim";
import { decodeHeads, type UrlHeads } from "@automerge/automerge-repo/slim";

import { live, type Live } from "../live.js";
import { NodeError, type User } from "../types.js";
import { sleep } from "../util.js";
import { type Id, parseId } from "./change.js";
import { outlineOf } from "./history.js";
import type { Link } from "./link.js";
import type { Replica } from "./replica.js";
import { keyOf, routeOf } from "./space.js";

/** The pause between two requests, since the node reads the whole history for each. */
const PAUSE_MS = 500;

/** The authors of a document. Initial content has none, and a new author takes a moment. */
export interface Authors {
  /** All who have edited the document. */
  readonly all: User[];
  /** Returns who created a map or a list of the document. */
  of(object: object): User | undefined;
  /** Returns who typed a character of the text at a path. */
  at(path: A.Prop[], position: number | A.Cursor): User | undefined;
  /** Returns who made a change, by its hash or by an item of `handle.heads()`. */
  ofChange(hash: string): User | undefined;
}

/** An actor's operations from a counter on are this user's, until a later row. */
interface Row {
  actor: string;
  from: number;
  user: User;
}

function toAuthors(replica: Replica, rows: Row[]): Authors {
  const { writers, retired } = replica.store;
  const byActor = new Map<string, Row[]>();
  for (const row of rows.toSorted((one, other) => one.from - other.from)) {
    byActor.set(row.actor, [row, ...(byActor.get(row.actor) ?? [])]);
  }
  const find = ({ actor = "", counter = 0 }: Id) =>
    byActor.get(actor)?.find(({ from }) => from <= counter)?.user ?? writers.get(actor)?.user;
  const own = [...writers].filter(([actor]) => !byActor.has(actor) && !retired.has(actor));
  const users = [...own.flatMap(([, { user }]) => user ?? []), ...rows.map(({ user }) => user)];
  return {
    all: [...new Map(users.map((user) => [user.id, user])).values()],
    of: (object) => find(parseId(A.getObjectId(object))),
    at(path, position) {
      const isIndex = typeof position === "number";
      return find(parseId(isIndex ? A.getCursor(replica.copy.doc, path, position) : position));
    },
    ofChange(hash) {
      const [hex = hash] = /^[0-9a-f]{64}$/.test(hash) ? [] : decodeHeads([hash] as UrlHeads);
      const change = outlineOf(replica.copy.doc, hex);
      return find({ actor: change?.actor, counter: change?.startOp });
    },
  };
}

/** Follows a document's authors for as long as its link lasts. */
function follow({ replica, status, actors }: Link): Live<Authors> {
  const { space, address, writers } = replica.store;
  const { storage, routes } = space.context;
  const key = keyOf(space, "authors", address.id);
  let rows: Row[] = [];
  let writerCount = writers.size;
  /** The actors that were asked for since the page caught up. */
  let asked: Set<string> | undefined;
  let isBusy = true;
  const [authors, set] = live(toAuthors(replica, rows));
  const show = (latest = rows) => {
    rows = latest;
    writerCount = writers.size;
    set(toAuthors(replica, rows));
  };
  const ask = async () => {
    asked = new Set(actors);
    try {
      show(await routes.call<Row[]>("GET", routeOf(space, address, "authors")));
      for (const { actor } of rows) asked?.add(actor);
      await storage.write([[key, rows]]);
    } catch (error) {
      if (error instanceof NodeError && error.isTemporary) asked = undefined;
      else console.error(`failed to get the authors of ${address.name}:`, error);
    }
    await sleep(PAUSE_MS);
  };
  const resume = () => {
    isBusy = false;
    check();
  };
  const check = () => {
    if (writers.size !== writerCount) show();
    if (!status.get().isCurrent) asked = undefined;
    if (isBusy || !status.get().isCurrent) return;
    if (asked && [...actors].every((actor) => asked?.has(actor))) return;
    isBusy = true;
    void ask().then(resume);
  };
  status.subscribe(check);
  replica.changed.subscribe(check);
  void storage.get<Row[]>(key).then(show, console.error).then(resume);
  return authors;
}

const followed = new WeakMap<Link, Live<Authors>>();

export function authorsOf(link: Link): Live<Authors> {
  const authors = followed.get(link) ?? follow(link);
  followed.set(link, authors);
  return authors;
}
