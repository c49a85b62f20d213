import { useRef, useState } from "react";

import { space } from "./journal";
import { useSubmit } from "./useSubmit";

/** Makes a link for a friend who has no node. */
export function Invite() {
  const dialog = useRef<HTMLDialogElement>(null);
  const [invite, setInvite] = useState<{ guest: string; link: string }>();
  const { onSubmit, error, isBusy } = useSubmit(async (fields) => {
    const guest = (fields.get("guest") as string).trim();
    const role = fields.has("writes") ? "writer" : "reader";
    setInvite({ guest, link: await space.invite({ guest, role }) });
  });
  return (
    <>
      <button onClick={() => dialog.current?.showModal()}>Invite</button>
      <dialog ref={dialog} onClose={() => setInvite(undefined)}>
        <form className="card" onSubmit={onSubmit}>
          <label>
            Your friend's name <input name="guest" type="text" required />
          </label>
          <label>
            <input name="writes" type="checkbox" defaultChecked /> May write
          </label>
          {invite && (
            <label>
              Send this link only to {invite.guest}
              <input
                name="link"
                type="text"
                value={invite.link}
                onFocus={({ target }) => target.select()}
                readOnly
              />
            </label>
          )}
          {error && <p role="alert">{error}</p>}
          <div className="row">
            <button type="button" onClick={() => dialog.current?.close()}>
              Close
            </button>
            <button className="primary" disabled={isBusy}>
              Make a link
            </button>
          </div>
        </form>
      </dialog>
    </>
  );
}
