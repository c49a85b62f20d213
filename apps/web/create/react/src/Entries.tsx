import { documentAuthors } from "aether-mesh/documents";
import { useDoc, useLive } from "aether-mesh/react";

import { journal, node, removeEntry, space } from "./journal";

const DATE = { dateStyle: "medium", timeStyle: "short" } as const;

export function Entries() {
  const { entries } = useDoc(journal);
  // Nodes record who wrote what, so an entry needs no field for that.
  const authors = useLive(documentAuthors(journal));
  const files = useLive(space.files);
  const user = useLive(node.user);
  const { mayWrite } = useLive(space.status);
  if (!entries.length) return <p className="empty">Nothing is written yet.</p>;
  return entries.map((entry) => {
    const author = authors.of(entry);
    const picture = entry.picture && files.get(entry.picture);
    return (
      <article className="card" key={entry.id}>
        <div className="row">
          <div>
            <b>{author?.name ?? "…"}</b>
            <small>{new Date(entry.writtenAt).toLocaleString(undefined, DATE)}</small>
          </div>
          {mayWrite && author?.id === user?.id && (
            <button onClick={() => removeEntry(entry)}>Delete</button>
          )}
        </div>
        <p>{entry.text}</p>
        {picture && <img src={picture.url} alt="The entry's picture" />}
      </article>
    );
  });
}
