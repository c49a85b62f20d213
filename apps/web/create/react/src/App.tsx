import { documentStatus } from "aether-mesh/documents";
import { useLive } from "aether-mesh/react";

import { Composer } from "./Composer";
import { Entries } from "./Entries";
import { Invite } from "./Invite";
import { journal, node, space } from "./journal";

export function App() {
  const user = useLive(node.user);
  const isOnline = useLive(node.online);
  const unsent = useLive(node.unsent);
  const update = useLive(node.update);
  const { mayWrite, mayInviteGuests } = useLive(space.status);
  const { error } = useLive(documentStatus(journal));
  return (
    <>
      <header className="row">
        <div>
          <h1>Journal</h1>
          <small>
            {user && `You are ${user.name} · `}
            {isOnline ? "Online" : "Offline"}
            {unsent > 0 && ` · Pictures to send: ${unsent}`}
          </small>
        </div>
        {mayInviteGuests && <Invite />}
      </header>
      {update && (
        <p className="note row" role="status">
          A new version is ready. <button onClick={node.update.apply}>Reload</button>
        </p>
      )}
      {error && <p role="alert">{error.message}</p>}
      {mayWrite ? <Composer /> : <p className="note">This journal is read-only for you.</p>}
      <Entries />
    </>
  );
}
