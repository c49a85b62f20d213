// The ids of documents and actors, derived as the node derives them.

import * as A from "@automerge/automerge/slim";
import {
  type BinaryDocumentId,
  type DocumentId,
  documentIdToBinary,
  interpretAsDocumentId,
} from "@automerge/automerge-repo/slim";

import { hash } from "../ledger/blake3.js";
import { type Bytes, fromHex, toUtf8 } from "../ledger/bytes.js";
import { fromBase64, toBase64, toHex } from "../util.js";
import { readChange } from "./change.js";

const TEMPLATE_ACTOR = "00".repeat(16);
const MAX_TEMPLATE_BYTES = 4096;
const DOCUMENT_KIND = 1;
/** The ids of named documents are UUIDs of version 8. automerge-repo makes those of version 4. */
const NAMED_VERSION = 0x80;
const VERSION_AT = 6;

/** A document, as automerge-repo and the node know it. */
export interface Address {
  id: DocumentId;
  name: string;
  /** The first change in base64, or empty if there is no initial content. */
  template: string;
  collection: Bytes;
}

const collectionOf = (name: string) =>
  hash("aether 2026-11 collection id v1", Uint8Array.of(DOCUMENT_KIND), toUtf8(name)).slice(0, 16);

/** Sorts the keys of all plain objects, so that their order doesn't select another document. */
function sorted(value: unknown): unknown {
  if (Array.isArray(value)) return value.map(sorted);
  if (!value || Object.getPrototypeOf(value) !== Object.prototype) return value;
  const entries = Object.entries(value).sort(([one], [other]) => (one < other ? -1 : 1));
  return Object.fromEntries(entries.map(([key, child]) => [key, sorted(child)]));
}

export function addressOfName(space: string, name: string, initial: object): Address {
  const empty = A.init<object>({ actor: TEMPLATE_ACTOR });
  const doc = A.change<object>(empty, { time: 0 }, (root) => Object.assign(root, sorted(initial)));
  const template = A.getLastLocalChange(doc) ?? new Uint8Array();
  if (template.length > MAX_TEMPLATE_BYTES) {
    const size = `${template.length} bytes, the limit is ${MAX_TEMPLATE_BYTES}`;
    throw new RangeError(`initial content of ${name} too large: ${size}; add it with change()`);
  }
  const collection = collectionOf([name, ...A.getHeads(doc)].join("\0"));
  const bytes: Uint8Array = hash("aether 2026-12 document id v1", fromHex(space), collection);
  bytes[VERSION_AT] = NAMED_VERSION;
  const id = interpretAsDocumentId(bytes.slice(0, 16) as Uint8Array as BinaryDocumentId);
  return { id, name, template: toBase64(template), collection };
}

/** Whether an id is of a named document, whose address it doesn't reveal. */
export const isNamed = (id: DocumentId) => documentIdToBinary(id)?.[VERSION_AT] === NAMED_VERSION;

export function addressOfId(id: DocumentId): Address {
  const name = `automerge:${id}`;
  return { id, name, template: "", collection: collectionOf(name) };
}

/** Returns the address of the document that has the name after this many deletions. */
export function inGeneration(address: Address, generation: number): Address {
  if (!generation) return address;
  const heads = address.template ? [readChange(fromBase64(address.template)).hash] : [];
  const collection = collectionOf([address.name, ...heads, "", generation].join("\0"));
  return { ...address, collection };
}

/** Returns a lane's actor in a document. */
export function actorOf(space: string, { collection }: Address, lane: string): string {
  const writer = fromHex(lane);
  const actor = hash("aether 2026-11 document actor v1", fromHex(space), collection, writer);
  return toHex(actor.subarray(0, 16));
}
